// Package testfs provides a file system for tests that do not depend on the host's disk.
package testfs

import (
	"errors"
	"io/fs"

	"github.com/sluicemq/sluice/spool/segment"
)

// New returns the operating system's file system, except that syncs do nothing and the disk
// always has 500 GB of 1 TB free. Only a power cut shows the effect of a sync; package faultfs
// simulates those.
func New() segment.FS { return unsyncedFS{segment.OS()} }

type unsyncedFS struct{ segment.FS }

func (f unsyncedFS) Create(name string) (segment.File, error) { return wrap(f.FS.Create(name)) }

func (f unsyncedFS) Open(name string) (segment.File, error) { return wrap(f.FS.Open(name)) }

// SyncDir fails for a missing directory, as the real call does.
func (f unsyncedFS) SyncDir(dir string) error {
	_, err := f.Stat(dir)
	return err
}

func (unsyncedFS) Space(string) (free, total int64, err error) { return 500e9, 1e12, nil }

type unsyncedFile struct{ segment.File }

func wrap(f segment.File, err error) (segment.File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

// Sync fails for a closed file, as the real call does.
func (f unsyncedFile) Sync() error {
	_, err := f.Size()
	return err
}

// Stat describes the open file, as the real one does.
func (f unsyncedFile) Stat() (fs.FileInfo, error) {
	if file, ok := f.File.(interface{ Stat() (fs.FileInfo, error) }); ok {
		return file.Stat()
	}
	return nil, errors.ErrUnsupported
}

// sparseFile has the optional methods that files offer on Linux.
type sparseFile interface {
	StorageEnd(from int64) (int64, error)
	PunchHole(offset, size int64) error
}

func (f unsyncedFile) StorageEnd(from int64) (int64, error) {
	if sparse, ok := f.File.(sparseFile); ok {
		return sparse.StorageEnd(from)
	}
	return 0, errors.ErrUnsupported
}

func (f unsyncedFile) PunchHole(offset, size int64) error {
	if sparse, ok := f.File.(sparseFile); ok {
		return sparse.PunchHole(offset, size)
	}
	return errors.ErrUnsupported
}
