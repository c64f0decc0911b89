package storedir

import (
	"errors"
	"io/fs"
	"sync/atomic"

	"github.com/sluicemq/sluice/spool/segment"
)

// countedFS counts the bytes that the store writes, of all files.
type countedFS struct {
	segment.FS
	written atomic.Int64
}

type countedFile struct {
	segment.File
	written *atomic.Int64
}

func (f *countedFS) Create(name string) (segment.File, error) {
	file, err := f.FS.Create(name)
	return f.counted(file), err
}

func (f *countedFS) Open(name string) (segment.File, error) {
	file, err := f.FS.Open(name)
	return f.counted(file), err
}

func (f *countedFS) counted(file segment.File) segment.File {
	if file == nil {
		return nil
	}
	return countedFile{file, &f.written}
}

func (f countedFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	f.written.Add(int64(n))
	return n, err
}

// FillZeros counts as writing, where the file can do it at all.
func (f countedFile) FillZeros(offset, size int64) error {
	direct, ok := f.File.(interface {
		FillZeros(offset, size int64) error
	})
	if !ok {
		return errors.ErrUnsupported
	}
	err := direct.FillZeros(offset, size)
	if err == nil {
		f.written.Add(size)
	}
	return err
}

// Stat describes the open file, if it is one of the operating system.
func (f countedFile) Stat() (fs.FileInfo, error) {
	if file, ok := f.File.(interface{ Stat() (fs.FileInfo, error) }); ok {
		return file.Stat()
	}
	return nil, errors.ErrUnsupported
}

// StorageEnd and PunchHole are there for files that can do it.
func (f countedFile) StorageEnd(from int64) (int64, error) {
	if file, ok := f.File.(interface {
		StorageEnd(from int64) (int64, error)
	}); ok {
		return file.StorageEnd(from)
	}
	return 0, errors.ErrUnsupported
}

func (f countedFile) PunchHole(offset, size int64) error {
	if file, ok := f.File.(interface {
		PunchHole(offset, size int64) error
	}); ok {
		return file.PunchHole(offset, size)
	}
	return errors.ErrUnsupported
}
