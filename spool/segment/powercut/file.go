package powercut

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	sectorSize   = 512
	pageSectors  = 8
	lastVersions = 3 // of an unsynced sector that may be found
)

// A File is a file's content, whatever its names. The visible content is that
// of the real file; a File knows where the durable one differs.
type File struct {
	path   string   // of the real file
	pinned *os.File // the real file once it has no name any more

	size, durableSize int64
	sectors           map[int64]*sector
}

// A sector is one that differs, or may differ, from its durable content.
type sector struct {
	durable  []byte
	versions [][]byte // unsynced, oldest first; none when they are lost
}

// Write notes that p is about to be written at off; visible is the file's
// content before.
func (f *File) Write(visible io.ReaderAt, p []byte, off int64) error {
	f.size = max(f.size, off+int64(len(p)))
	first := off / sectorSize
	sectors := (off+int64(len(p))+sectorSize-1)/sectorSize - first
	buf := readBuffers.Get().(*[]byte)
	defer readBuffers.Put(buf)
	if int64(len(*buf)) < sectors*sectorSize {
		*buf = make([]byte, sectors*sectorSize)
	}
	read, err := visible.ReadAt((*buf)[:sectors*sectorSize], first*sectorSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	old := (*buf)[:(read+sectorSize-1)/sectorSize*sectorSize]
	clear(old[read:])
	for len(p) > 0 {
		if len(old) == 0 { // after the end of the file
			old = zeroSector[:]
		}
		i, at := off/sectorSize, int(off%sectorSize)
		before, n := old[:sectorSize], min(len(p), sectorSize-at)
		if f.sectors[i] != nil || !bytes.Equal(before[at:at+n], p[:n]) {
			after := slices.Clone(before)
			copy(after[at:], p)
			f.note(i, slices.Clone(before), after)
		}
		p, off, old = p[n:], off+int64(n), old[sectorSize:]
	}
	return nil
}

var (
	readBuffers = sync.Pool{New: func() any { return new([]byte) }}
	zeroSector  [sectorSize]byte
)

func (f *File) note(i int64, before, after []byte) {
	s := f.sectors[i]
	if s == nil {
		if bytes.Equal(before, after) {
			return
		}
		if f.sectors == nil {
			f.sectors = make(map[int64]*sector)
		}
		s = &sector{durable: before}
		f.sectors[i] = s
	}
	s.versions = append(s.versions, after)
	if len(s.versions) > lastVersions {
		s.versions = slices.Delete(s.versions, 0, 1)
	}
}

func readSector(r io.ReaderAt, i int64) ([]byte, error) {
	b := make([]byte, sectorSize)
	if _, err := r.ReadAt(b, i*sectorSize); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b, nil
}

// Truncate notes that the length is about to change; visible is the file's
// content before.
func (f *File) Truncate(visible io.ReaderAt, size int64) error {
	for i := size / sectorSize; i*sectorSize < f.size; i++ {
		before, err := readSector(visible, i)
		if err != nil {
			return err
		}
		after := make([]byte, sectorSize)
		copy(after, before[:max(0, min(sectorSize, size-i*sectorSize))])
		f.note(i, before, after)
	}
	f.size = size
	return nil
}

// PunchHole notes that a range is about to read as zeros, without a change of the length; visible is the
// file's content before. Like a write, it is durable only after a sync.
func (f *File) PunchHole(visible io.ReaderAt, offset, size int64) error {
	zeros := make([]byte, 64<<10)
	for end := min(offset+size, f.size); offset < end; offset += int64(len(zeros)) {
		if err := f.Write(visible, zeros[:min(int64(len(zeros)), end-offset)], offset); err != nil {
			return err
		}
	}
	return nil
}

// Sync notes that the content is durable.
func (f *File) Sync() {
	for i, s := range f.sectors {
		if len(s.versions) > 0 {
			delete(f.sectors, i)
		}
	}
	f.durableSize = f.size
}

// Lose notes that a sync failed.
func (f *File) Lose() {
	for _, s := range f.sectors {
		s.versions = nil
	}
}

// Unsynced is the number of sectors whose durable content may differ from the
// visible one; as many are held in memory.
func (f *File) Unsynced() int { return len(f.sectors) }

// Revert turns p, the visible content at off, into the content at the last sync.
func (f *File) Revert(p []byte, off int64) {
	for i := off / sectorSize; i*sectorSize < off+int64(len(p)); i++ {
		if s, at := f.sectors[i], i*sectorSize-off; s != nil {
			copy(p[max(at, 0):], s.durable[max(-at, 0):])
		}
	}
	clear(p[min(max(f.durableSize-off, 0), int64(len(p))):])
}

// pin keeps the real file's content within reach before its name goes.
func (f *File) pin() error {
	if f.pinned != nil {
		return nil
	}
	r, err := os.Open(f.path)
	if err == nil {
		f.pinned = r // closed by the runtime, once no durable name leads here
	}
	return err
}

func (f *File) open() (r *os.File, end func(), err error) {
	if f.pinned != nil {
		return f.pinned, func() {}, nil
	}
	r, err = os.Open(f.path)
	return r, func() { _ = r.Close() }, err
}

// An outcome is how a power cut treats what is not synced.
type outcome struct {
	rng    *rand.Rand
	unit   int64   // sectors that share a fate
	chance float64 // of each unit to have arrived
}

// Size returns the length of the file.
func (s Survivor) Size() int64 { return s.size }

// Patch turns a copy of the file's visible content, up to Size, into what is left of it.
func (s Survivor) Patch(w io.WriterAt) error {
	for i, content := range s.sectors {
		if at := i * sectorSize; at < s.size {
			if _, err := w.WriteAt(content[:min(sectorSize, s.size-at)], at); err != nil {
				return err
			}
		}
	}
	return nil
}

// dump writes the survivor to a new file.
func (s Survivor) dump(to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	r, end, err := s.File.open()
	if err != nil {
		return err
	}
	defer end()
	w, err := os.Create(to)
	if err != nil {
		return err
	}
	return errors.Join(copySparse(w, r, s.size), w.Truncate(s.size), s.Patch(w), w.Close())
}

// choose picks a length and a version of each sector in memory.
func (f *File) choose(o outcome) (size int64, chosen map[int64][]byte) {
	size, chosen = f.durableSize, make(map[int64][]byte, len(f.sectors))
	if o.rng.IntN(2) == 0 {
		size = f.size
	}
	sorted := make([]int64, 0, len(f.sectors))
	for i := range f.sectors {
		sorted = append(sorted, i)
	}
	slices.Sort(sorted)
	group, take := int64(-1), false
	for _, i := range sorted {
		s := f.sectors[i]
		chosen[i] = s.durable
		if g := i / o.unit; g != group {
			group, take = g, o.rng.Float64() < o.chance
		}
		if take && len(s.versions) > 0 {
			chosen[i] = s.versions[o.rng.IntN(len(s.versions))]
			size = max(size, min(f.size, (i+1)*sectorSize))
		}
	}
	return size, chosen
}

// copySparse copies the first size bytes, as far as there are any, and leaves
// holes where there are some.
func copySparse(w, r *os.File, size int64) error {
	for at := int64(0); at < size; {
		from, err := r.Seek(at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return nil
		}
		if err != nil {
			return err
		}
		to, err := r.Seek(from, unix.SEEK_HOLE)
		if err != nil {
			return err
		}
		if at = min(to, size); from >= at {
			return nil
		}
		if err := copyRange(w, r, from, at); err != nil {
			return err
		}
	}
	return nil
}

// copyRange copies the bytes [from, to) of r to the same offsets of w. It lets the kernel copy them if it can,
// which the race detector need not watch.
func copyRange(w, r *os.File, from, to int64) error {
	for from < to {
		in, out := from, from
		n, err := unix.CopyFileRange(int(r.Fd()), &in, int(w.Fd()), &out, int(to-from), 0)
		if err != nil || n == 0 {
			_, err = io.Copy(io.NewOffsetWriter(w, from), io.NewSectionReader(r, from, to-from))
			return err
		}
		from += int64(n)
	}
	return nil
}
