// Package testfs provides a file system for tests that do not depend on the host's disk.
package testfs

import (
	"errors"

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

// FillZeros is rejected, because it would wait for the device.
func (unsyncedFile) FillZeros(int64, int64) error { return errors.ErrUnsupported }
