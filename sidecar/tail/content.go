package tail

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// An inode identifies a file for as long as it exists.
type inode struct {
	Device uint64 `json:"dev,omitempty"`
	Number uint64 `json:"inode"`
}

// A status is the part of a file's metadata that changes when the file does. Times are in ns.
type status struct {
	inode
	size, modified, changed int64
}

func statusOf(s *unix.Stat_t) status {
	device := s.Dev // its type depends on the platform
	return status{inode{widen(device), s.Ino}, s.Size, s.Mtim.Nano(), s.Ctim.Nano()}
}

func widen[T int32 | uint32 | uint64](n T) uint64 { return uint64(n) }

func statusOfOpen(h *os.File) (status, error) {
	var s unix.Stat_t
	if err := unix.Fstat(int(h.Fd()), &s); err != nil {
		return status{}, &fs.PathError{Op: "stat", Path: h.Name(), Err: err}
	}
	return statusOf(&s), nil
}

// errRaced reports that a file changed between two steps. The next scan tries again.
var errRaced = errors.New("the file changed meanwhile")

// openInode opens path if it still leads to the inode, without any link.
func openInode(path string, want inode) (*os.File, error) {
	h, err := openWithoutLinks(path)
	if isAbsent(err) || errors.Is(err, unix.ELOOP) {
		return nil, errRaced
	} else if err != nil {
		return nil, err
	}
	s, err := statusOfOpen(h)
	if err == nil && s.inode != want {
		err = errRaced
	}
	if err != nil {
		closeFile(h)
		return nil, err
	}
	return h, nil
}

func closeFile(h *os.File) { _ = h.Close() } // it was only read

// readAt fills as much of buf as the content has at an offset. Reaching the end is no error.
func readAt(r io.ReaderAt, buf []byte, offset int64) ([]byte, error) {
	n, err := r.ReadAt(buf, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return buf[:n], err
}

func trimZeros(b []byte) []byte {
	var zeros [256]byte
	for bytes.HasSuffix(b, zeros[:]) {
		b = b[:len(b)-len(zeros)]
	}
	return bytes.TrimRight(b, "\x00")
}

// nextData returns the offset of the first byte at or after from that is not zero, or -1.
func nextData(r io.ReaderAt, from int64) (int64, error) {
	if h, ok := r.(*os.File); ok { // holes need not be read
		if at, err := h.Seek(from, unix.SEEK_DATA); err == nil {
			from = at
		} else if errors.Is(err, unix.ENXIO) {
			return -1, nil
		}
	}
	for buf := make([]byte, markBytes); ; {
		b, err := readAt(r, buf, from)
		if data := trimZeros(b); len(data) > 0 {
			return from + int64(len(data)-len(bytes.TrimLeft(data, "\x00"))), nil
		}
		if err != nil || len(b) < len(buf) {
			return -1, err
		}
		if from += int64(len(b)); len(buf) < chunkBytes {
			buf = make([]byte, 4*len(buf))
		}
	}
}

// dataEnd returns the size of the content without the zeros at its end.
func dataEnd(r io.ReaderAt, size int64) (int64, error) {
	for buf := make([]byte, 4*markBytes); size > 0; {
		from := max(size-int64(len(buf)), 0)
		b, err := readAt(r, buf[:size-from], from)
		if b = trimZeros(b); len(b) > 0 || err != nil {
			return from + int64(len(b)), err
		}
		size = from
	}
	return 0, nil
}

// isPrefix reports whether whole begins with the content of part. It compares the first and, unless
// part is compressed, the last 4 KiB of part's data.
func isPrefix(part, whole io.ReaderAt) (bool, error) {
	const window = 4096
	first, err := nextData(part, 0)
	if first < 0 {
		return err == nil || errors.Is(err, errDamaged), ignoreDamage(err)
	}
	offsets := []int64{first}
	if h, ok := part.(*os.File); ok {
		s, err := statusOfOpen(h)
		if err != nil {
			return false, err
		}
		offsets = append(offsets, max(s.size-window, first))
	}
	for _, at := range offsets {
		a, errA := readAt(part, make([]byte, window), at)
		b, errB := readAt(whole, make([]byte, window), at)
		if err := errors.Join(ignoreDamage(errA), ignoreDamage(errB)); err != nil || !bytes.HasPrefix(b, trimZeros(a)) {
			return false, err
		}
	}
	return true, nil
}

// errDamaged reports compressed data that is invalid or incomplete.
var errDamaged = errors.New("cannot decompress")

func ignoreDamage(err error) error {
	if errors.Is(err, errDamaged) {
		return nil
	}
	return err
}

// An inflater reads the content of a gzip file. It keeps the bytes from the offset of the last read on,
// so reads at rising offsets take linear time. A lower offset makes it start again.
type inflater struct {
	file   io.ReaderAt
	input  bufio.Reader
	stream gzip.Reader
	begun  bool  // stream reads from file
	from   int64 // offset of kept
	kept   []byte
	err    error // what follows kept
}

// inflaters keeps the buffers of inflaters, because a scan looks into the same gzip files several times.
var inflaters = sync.Pool{New: func() any { return new(inflater) }}

func newInflater(file io.ReaderAt) *inflater {
	z := inflaters.Get().(*inflater)
	z.file, z.begun = file, false
	return z
}

func (z *inflater) ReadAt(p []byte, offset int64) (int, error) {
	if !z.begun || offset < z.from {
		z.begun, z.from, z.kept = true, 0, z.kept[:0]
		z.input.Reset(io.NewSectionReader(z.file, 0, math.MaxInt64))
		z.err = z.stream.Reset(&z.input)
	}
	for {
		drop := min(offset-z.from, int64(len(z.kept)))
		if drop > 0 {
			z.from, z.kept = z.from+drop, slices.Delete(z.kept, 0, int(drop))
		}
		if len(z.kept) >= len(p) && z.from == offset || z.err != nil {
			break
		}
		z.kept = slices.Grow(z.kept, 32<<10)
		var n int
		n, z.err = z.stream.Read(z.kept[len(z.kept):cap(z.kept)])
		z.kept = z.kept[:len(z.kept)+n]
	}
	n := copy(p, z.kept)
	if n == len(p) {
		return n, nil
	}
	if _, system := errors.AsType[*fs.PathError](z.err); system || errors.Is(z.err, io.EOF) {
		return n, z.err
	}
	return n, fmt.Errorf("%w: %w", errDamaged, z.err)
}
