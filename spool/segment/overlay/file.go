package overlay

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/sluicemq/sluice/spool/segment"
)

const pageSize = 4096

// A node is a file or directory that may differ from the real one. Of a file,
// pages that were changed are in memory; the others are those of the real file
// at base, as far as baseSize, and zeros behind.
//
//	base   | page | page | page |.. baseSize
//	pages         | page |             | page |
//	file   | base | page | base | zero | page | size
type node struct {
	name  string
	dir   bool
	time  time.Time
	base  string // "": nothing of it is on disk
	disk  int64  // size of the real file
	moved bool   // from another name

	mu       sync.Mutex
	size     int64
	baseSize int64
	pages    map[int64]*[pageSize]byte // by number; zeroPage stands for all of zeros
	maps     [][]byte                  // what Map returned: private copies, written to as well
}

// zeroPage is only read.
var zeroPage = new([pageSize]byte)

func (n *node) changed() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return int64(len(n.pages)) * pageSize
}

// differs tells whether the file is another one than that on disk.
func (n *node) differs() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.moved || len(n.pages) > 0 || !n.dir && n.size != n.disk
}

func (n *node) info() fs.FileInfo {
	n.mu.Lock()
	defer n.mu.Unlock()
	return info{n.name, n.size, n.dir, n.time}
}

// info is what Stat tells.
type info struct {
	name string
	size int64
	dir  bool
	time time.Time
}

func (i info) Name() string       { return i.name }
func (i info) Size() int64        { return i.size }
func (i info) ModTime() time.Time { return i.time }
func (i info) IsDir() bool        { return i.dir }
func (i info) Sys() any           { return nil }
func (i info) Mode() fs.FileMode {
	if i.dir {
		return fs.ModeDir | 0o755
	}
	return 0o644
}

func (f *FS) open(n *node) (segment.File, error) {
	file := &file{fs: f, n: n}
	if n.base == "" {
		return file, nil
	}
	var err error
	file.real, err = os.Open(n.base)
	if err != nil {
		return nil, err
	}
	return file, nil
}

// A file is one opening of a node.
type file struct {
	fs   *FS
	n    *node
	real *os.File // nil when nothing of it is on disk
}

// ReadAt implements io.ReaderAt.
func (f *file) ReadAt(p []byte, off int64) (n int, err error) {
	f.n.mu.Lock()
	defer f.n.mu.Unlock()
	for n < len(p) && off < f.n.size {
		inPage := off % pageSize
		part := p[n:min(int64(len(p)), int64(n)+min(pageSize-inPage, f.n.size-off))]
		if err := f.readLocked(part, off); err != nil {
			return n, err
		}
		n += len(part)
		off += int64(len(part))
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// readLocked reads within one page.
func (f *file) readLocked(p []byte, off int64) error {
	if page := f.n.pages[off/pageSize]; page != nil {
		copy(p, page[off%pageSize:])
		return nil
	}
	have := max(min(f.n.baseSize-off, int64(len(p))), 0)
	clear(p[have:])
	if have == 0 || f.real == nil {
		return nil
	}
	_, err := f.real.ReadAt(p[:have], off)
	return err
}

// WriteAt implements io.WriterAt. A page that stays as it is takes no memory.
func (f *file) WriteAt(p []byte, off int64) (n int, err error) {
	f.n.mu.Lock()
	defer f.n.mu.Unlock()
	for n < len(p) {
		part := p[n:min(int64(len(p)), int64(n)+pageSize-off%pageSize)]
		if err := f.writeLocked(part, off); err != nil {
			return n, err
		}
		n += len(part)
		off += int64(len(part))
		f.n.size = max(f.n.size, off)
	}
	return n, nil
}

func (f *file) writeLocked(p []byte, off int64) error {
	number, inPage := off/pageSize, off%pageSize
	var page [pageSize]byte
	// A page that is written whole need not be readable.
	if err := f.readLocked(page[:], number*pageSize); err != nil && len(p) < pageSize {
		return err
	} else if err == nil && bytes.Equal(page[inPage:inPage+int64(len(p))], p) {
		return nil
	}
	copy(page[inPage:], p)
	if f.n.pages == nil {
		f.n.pages = map[int64]*[pageSize]byte{}
	}
	switch old := f.n.pages[number]; {
	case page == *zeroPage:
		f.n.pages[number] = zeroPage
	case old != nil && old != zeroPage:
		*old = page
	default:
		f.n.pages[number] = &page
	}
	return f.n.showLocked(number)
}

// showLocked brings a page into the mappings.
func (n *node) showLocked(number int64) error {
	for _, m := range n.maps {
		if err := n.showInLocked(m, number); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) showInLocked(m []byte, number int64) error {
	at := number * pageSize
	if at >= int64(len(m)) {
		return nil
	}
	return put(m[at:min(at+pageSize, int64(len(m)))], n.pages[number][:])
}

// put copies a page into a mapping. One that the device cannot read cannot be
// copied to either, as that begins with reading it: it is replaced.
func put(dst, page []byte) error {
	if tryCopy(dst, page) == nil {
		return nil
	}
	at := unsafe.Pointer(unsafe.SliceData(dst))
	_, err := unix.MmapPtr(-1, 0, at, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE|unix.MAP_FIXED)
	if err != nil {
		return err
	}
	return tryCopy(dst, page)
}

func tryCopy(dst, src []byte) (err error) {
	defer segment.PanicOnFault()()
	defer segment.CatchFault(&err)
	copy(dst, src)
	return nil
}

// Sync implements segment.File: there is nothing to do.
func (f *file) Sync() error { return nil }

// Truncate implements segment.File.
func (f *file) Truncate(size int64) error {
	n := f.n
	n.mu.Lock()
	defer n.mu.Unlock()
	if size < 0 {
		return &fs.PathError{Op: "truncate", Path: n.name, Err: fs.ErrInvalid}
	}
	for number, page := range n.pages {
		switch at := number * pageSize; {
		case at >= size:
			delete(n.pages, number)
		case at+pageSize > size && page != zeroPage:
			clear(page[size-at:])
		}
	}
	n.baseSize = min(n.baseSize, size)
	n.size = size
	return nil
}

// Size implements segment.File.
func (f *file) Size() (int64, error) {
	f.n.mu.Lock()
	defer f.n.mu.Unlock()
	return f.n.size, nil
}

// Allocated implements segment.File.
func (f *file) Allocated() (int64, error) {
	f.n.mu.Lock()
	defer f.n.mu.Unlock()
	n := int64(len(f.n.pages)) * pageSize
	if f.real == nil {
		return n, nil
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.real.Fd()), &st); err != nil {
		return 0, &fs.PathError{Op: "fstat", Path: f.n.name, Err: err}
	}
	return n + int64(st.Blocks)*512, nil
}

// Map implements segment.File. The mapping is private: the pages of the real
// file show in it until one is written to, which the kernel then copies.
func (f *file) Map(size int64) ([]byte, error) {
	m, err := f.mapped(size)
	if err != nil {
		return nil, &fs.PathError{Op: "mmap", Path: f.n.name, Err: err}
	}
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.mapped[unsafe.SliceData(m)] = f.n
	return m, nil
}

func (f *file) mapped(size int64) ([]byte, error) {
	n := f.n
	n.mu.Lock()
	defer n.mu.Unlock()
	if size <= 0 || size > n.size {
		return nil, fs.ErrInvalid
	}
	m, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}
	err = f.mapBaseLocked(m)
	for number := range n.pages {
		if err == nil {
			err = n.showInLocked(m, number)
		}
	}
	if err != nil {
		return nil, errors.Join(err, unix.Munmap(m))
	}
	n.maps = append(n.maps, m)
	return m, nil
}

// mapBaseLocked maps what is visible of the real file over the beginning of m.
func (f *file) mapBaseLocked(m []byte) error {
	have := min(f.n.baseSize, int64(len(m)))
	if f.real == nil || have == 0 {
		return nil
	}
	at := unsafe.Pointer(unsafe.SliceData(m))
	_, err := unix.MmapPtr(int(f.real.Fd()), 0, at, uintptr(have), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_FIXED)
	if err != nil {
		return err
	}
	if cut := have % pageSize; cut > 0 && have < f.n.disk {
		return tryCopy(m[have:min(have-cut+pageSize, int64(len(m)))], zeroPage[:])
	}
	return nil
}

// These methods of segment.File concern the disk, which the overlay hides.

func (*file) Stat() (fs.FileInfo, error)      { return nil, errors.ErrUnsupported }
func (*file) FillZeros(int64, int64) error    { return errors.ErrUnsupported }
func (*file) StorageEnd(int64) (int64, error) { return 0, errors.ErrUnsupported }
func (*file) PunchHole(int64, int64) error    { return errors.ErrUnsupported }

// Close implements segment.File.
func (f *file) Close() error {
	if f.real == nil {
		return nil
	}
	return f.real.Close()
}
