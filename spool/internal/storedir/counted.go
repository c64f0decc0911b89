package storedir

import (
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

// FillZeros counts as writing.
func (f countedFile) FillZeros(offset, size int64) error {
	err := f.File.FillZeros(offset, size)
	if err == nil {
		f.written.Add(size)
	}
	return err
}
