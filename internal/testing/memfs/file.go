package memfs

import (
	"bytes"
	"errors"
	"io"
	"io/fs"

	"github.com/sluicemq/sluice/spool/segment/powercut"
)

// An inode is the visible content of a file. The disk's mutex guards it.
type inode struct {
	model *powercut.File
	size  int64
	// data ends after the last write that was not all zeros, so that preallocation takes no memory.
	data []byte
	// mappings are copies that each write updates.
	mappings [][]byte
}

func (n *inode) ReadAt(p []byte, off int64) (int, error) {
	count := int(min(int64(len(p)), max(n.size-off, 0)))
	clear(p[copy(p[:count], tail(n.data, off)):count])
	if count < len(p) {
		return count, io.EOF
	}
	return count, nil
}

// WriteAt changes the content without telling the model.
func (n *inode) WriteAt(p []byte, off int64) (int, error) {
	end := off + int64(len(p))
	n.size = max(n.size, end)
	n.data = append(n.data, make([]byte, max(end-int64(len(n.data)), 0))...)
	copy(n.data[off:], p)
	for _, m := range n.mappings {
		copy(tail(m, off), p)
	}
	return len(p), nil
}

func (n *inode) write(p []byte, off int64) error {
	end := off + int64(len(p))
	if stored := min(len(p), len(tail(n.data, off))); bytes.Count(p[stored:], []byte{0}) == len(p)-stored {
		p = p[:stored]
	}
	if len(p) > 0 {
		if err := n.model.Write(n, p, off); err != nil {
			return err
		}
		_, _ = n.WriteAt(p, off) // memory does not fail
	}
	return n.truncate(max(n.size, end))
}

func (n *inode) truncate(size int64) error {
	if err := n.model.Truncate(n, size); err != nil {
		return err
	}
	clear(tail(n.data, size))
	n.size = size
	return nil
}

func (n *inode) content() []byte {
	p := make([]byte, n.size)
	copy(p, n.data)
	return p
}

func tail(b []byte, off int64) []byte { return b[min(off, int64(len(b))):] }

// A file is an open file.
type file struct {
	mount  *Mount
	name   string
	inode  *inode
	closed bool // guarded by the disk's mutex
}

// do is Mount.do for an open file.
func (f *file) do(kind Kind, act func() error) error {
	return f.mount.do(Op{kind, f.name}, func() error {
		if f.closed {
			return fs.ErrClosed
		}
		return act()
	})
}

func (f *file) ReadAt(p []byte, off int64) (count int, err error) {
	err = f.do(read, func() error {
		count, _ = f.inode.ReadAt(p, off) // its only error is io.EOF, which must not be wrapped
		return nil
	})
	if err == nil && count < len(p) {
		err = io.EOF
	}
	return count, err
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	if err := f.do(Write, func() error { return f.inode.write(p, off) }); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Sync loses the unsynced bytes if the hook fails it.
func (f *file) Sync() error {
	err := f.do(Sync, func() error { f.inode.model.Sync(); return nil })
	if err != nil {
		_ = f.do(read, func() error { f.inode.model.Lose(); return nil }) // fails, and loses nothing, after a kill
	}
	return err
}

func (f *file) Truncate(size int64) error {
	return f.do(Write, func() error { return f.inode.truncate(size) })
}

func (f *file) Size() (size int64, err error) {
	err = f.do(read, func() error { size = f.inode.size; return nil })
	return size, err
}

func (f *file) Allocated() (int64, error) { return f.Size() }

func (f *file) Map(size int64) (mapping []byte, err error) {
	err = f.do(read, func() error {
		mapping = make([]byte, size)
		copy(mapping, f.inode.data)
		f.inode.mappings = append(f.inode.mappings, mapping)
		return nil
	})
	return mapping, err
}

func (*file) Stat() (fs.FileInfo, error)      { return nil, errors.ErrUnsupported }
func (*file) FillZeros(int64, int64) error    { return errors.ErrUnsupported }
func (*file) StorageEnd(int64) (int64, error) { return 0, errors.ErrUnsupported }
func (*file) PunchHole(int64, int64) error    { return errors.ErrUnsupported }

func (f *file) Close() error {
	return f.do(read, func() error { f.closed = true; return nil })
}
