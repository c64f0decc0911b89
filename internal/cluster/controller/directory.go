package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/sluicemq/sluice/spool/segment"
)

// The files of the state directory.
const (
	stateFile   = "raft.db"
	damagedFile = "raft.db.damaged"
	lockFile    = "lock"
)

const (
	// diskTimeout is how long an operation may last before the disk counts as failing.
	diskTimeout = 5 * time.Second
	// minFreeBytes is the free space below which the next entry of the log may not fit.
	minFreeBytes = 128 << 10
)

var errHung = fmt.Errorf("the disk has not responded for %v", diskTimeout)

// A directory is the storage in a locked state directory. No method waits for a hanging disk. After an operation
// has failed, the content of the file is uncertain, so all fail until reopen has succeeded.
type directory struct {
	boltStore
	path    string
	failure atomic.Pointer[error]

	busy chan struct{} // a semaphore that guards the fields below
	lock segment.Lock
	file *boltFile // nil while it is closed
	// identity is the one that was read at the start, or the one to store while missing is true.
	identity identity
	missing  bool
}

// openDirectory locks o.Dir, creates the state if there is none, and verifies it. If the disk is too full for new
// state, reopen creates it later: the other roles of the process may be what frees space.
func openDirectory(o *Options) (storage, identity, error) {
	d := &directory{path: filepath.Join(o.Dir, stateFile), busy: make(chan struct{}, 1)}
	d.transact = func(writable bool, f func(*bolt.Tx) error) error {
		return d.use(func() error { return d.file.transact(writable, f) })
	}
	_, err := os.Stat(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		d.identity, d.missing = newIdentity(o.ID), true
	}
	err = d.open()
	if errors.Is(err, errDamaged) && o.Bootstrap {
		o.Logger.Error("the controller's state is damaged; starting without it", "kept_as", damagedFile, "err", err)
		// A power cut leaves the damaged file, none, or a new one. Each start continues from there.
		if err = os.Rename(d.path, filepath.Join(o.Dir, damagedFile)); err == nil {
			d.identity, d.missing = newIdentity(o.ID), true
			err = d.open()
		}
	}
	switch {
	case err == nil:
	case d.missing && (errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)):
		d.failure.Store(&err)
	default:
		return nil, identity{}, errors.Join(err, d.Close())
	}
	return d, d.identity, nil
}

func (d *directory) open() error {
	if err := d.lockOnce(); err != nil {
		return err
	}
	if _, err := os.Stat(d.path); d.missing && errors.Is(err, fs.ErrNotExist) {
		if err := createStateFile(d.path, d.identity); err != nil {
			return err
		}
	}
	file, stored, err := openStateFile(d.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s has been removed; restart the process", d.path)
	case err != nil:
		return err
	case d.identity.Store == "":
		d.identity = stored
	case d.identity.Store != stored.Store:
		return errors.Join(fmt.Errorf("%s has been replaced by other state; restart the process", d.path), file.close())
	}
	d.file, d.missing = file, false
	return nil
}

func (d *directory) lockOnce() error {
	if d.lock != nil {
		return nil
	}
	dir := filepath.Dir(d.path)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return fmt.Errorf("cannot create the controller's state directory: %w", err)
	}
	lock, err := segment.OS().Lock(filepath.Join(dir, lockFile))
	if err != nil {
		return fmt.Errorf("cannot use the controller's state directory %s: %w", dir, err)
	}
	d.lock = lock
	return nil
}

// exclusively runs f while it holds the semaphore. After errHung, f may still be running.
func (d *directory) exclusively(f func() error) error {
	timeout := time.NewTimer(diskTimeout)
	defer timeout.Stop()
	select {
	case d.busy <- struct{}{}:
	case <-timeout.C:
		return errHung
	}
	timeout.Reset(diskTimeout)
	done := make(chan error, 1)
	go func() {
		defer func() { <-d.busy }()
		done <- f()
	}()
	select {
	case err := <-done:
		return err
	case <-timeout.C:
		return errHung
	}
}

// use runs f on the open file, unless an operation has failed.
func (d *directory) use(f func() error) error {
	if err := d.failure.Load(); err != nil {
		return *err
	}
	return d.record(d.exclusively(func() error {
		if err := d.failure.Load(); err != nil {
			return *err
		}
		return d.record(f()) // before the next operation begins
	}))
}

// record keeps the first failure, and returns err.
func (d *directory) record(err error) error {
	if err != nil {
		d.failure.CompareAndSwap(nil, &err)
	}
	return err
}

func (d *directory) probe() error {
	var full bool
	err := d.use(func() error {
		free, total, err := segment.OS().Space(filepath.Dir(d.path))
		full = err == nil && total > 0 && free < minFreeBytes
		return d.file.probe()
	})
	if err == nil && full {
		return errFull
	}
	return err
}

// reopen ends with a write. That tests the disk, and makes a transaction durable whose last sync had failed.
func (d *directory) reopen() error {
	if d.failure.Load() == nil {
		return nil
	}
	err := d.exclusively(func() error {
		_ = d.closeFile() // it has failed before
		if err := d.open(); err != nil {
			return err
		}
		return d.file.probe()
	})
	if err == nil {
		d.failure.Store(nil)
	}
	return err
}

func (d *directory) erase(i identity) error {
	if err := d.boltStore.erase(i); err != nil {
		return err
	}
	return d.exclusively(func() error {
		d.identity = i
		return nil
	})
}

func (d *directory) closeFile() error {
	file := d.file
	if file == nil {
		return nil
	}
	d.file = nil
	return file.close()
}

func (d *directory) Close() error {
	_ = d.record(fs.ErrClosed)
	return d.exclusively(func() error {
		err := d.closeFile()
		if d.lock != nil {
			err = errors.Join(err, d.lock.Close())
		}
		return err
	})
}
