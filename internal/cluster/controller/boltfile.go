package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/sluicemq/sluice/spool/segment"
)

var (
	errFormat  = errors.New("this version of Sluice cannot read the controller's state")
	errDamaged = errors.New("is damaged")
)

// A boltFile is an open bbolt file. It serves one goroutine at a time.
type boltFile struct {
	db   *bolt.DB
	file *os.File // the descriptor of db
	// panicked is true once bbolt has panicked. It may then hold its locks for ever.
	panicked bool
}

// openBolt needs an exclusive lock on the directory. bbolt derives the free pages from the tree, so no stored list of
// them can be damaged.
func openBolt(path string) (*boltFile, error) {
	b := new(boltFile)
	options := &bolt.Options{Timeout: time.Nanosecond, NoFreelistSync: true,
		OpenFile: func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
			b.file, err = os.OpenFile(name, flag, mode)
			return b.file, err
		}}
	err := b.catchPanic(func() (err error) {
		b.db, err = bolt.Open(path, 0o600, options)
		return err
	})
	if b.panicked {
		_ = b.close()
	}
	if err != nil {
		return nil, err
	}
	b.db.AllocSize = 1 << 20
	return b, nil
}

// catchPanic returns the panics and memory faults with which bbolt responds to a failing disk as errors.
func (b *boltFile) catchPanic(f func() error) (err error) {
	defer segment.PanicOnFault()()
	defer func() {
		if p := recover(); p != nil {
			b.panicked, err = true, fmt.Errorf("invalid page: %v", p)
		}
	}()
	return f()
}

// close cannot use bbolt after a panic. The mapping then stays, and would keep the file locked.
func (b *boltFile) close() error {
	if !b.panicked {
		return b.db.Close()
	}
	return errors.Join(syscall.Flock(int(b.file.Fd()), syscall.LOCK_UN), b.file.Close())
}

// transact must not be called again after an error. It avoids bolt.DB.Update, which after a panic walks the damaged
// tree on a goroutine of its own, where a second panic ends the process. Rollback reads no page.
func (b *boltFile) transact(writable bool, f func(*bolt.Tx) error) error {
	return b.catchPanic(func() error {
		tx, err := b.db.Begin(writable)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // fails only if Commit has ended the transaction
		if err := f(tx); err != nil || !writable {
			return err
		}
		return tx.Commit()
	})
}

// probe checks that the file still has its name, and commits an empty transaction. That overwrites and syncs one
// page, the older meta page, so a power cut changes nothing.
func (b *boltFile) probe() error {
	opened, err := b.file.Stat()
	if err != nil {
		return err
	}
	named, err := os.Stat(b.file.Name())
	if err != nil {
		return err
	}
	if !os.SameFile(opened, named) {
		return fmt.Errorf("%s has been replaced", b.file.Name())
	}
	return b.transact(true, func(*bolt.Tx) error { return nil })
}

// createStateFile gives the file its name only once it is complete. A file without an identity is therefore damaged.
func createStateFile(path string, i identity) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot create %s: %w", path, err)
		}
	}()
	temporary, dir := path+".tmp", filepath.Dir(path)
	if err := os.RemoveAll(temporary); err != nil {
		return err
	}
	b, err := openBolt(temporary)
	if err != nil {
		return err
	}
	s := &boltStore{b.transact}
	if err = s.createBuckets(); err == nil {
		err = i.save(s)
	}
	if err := errors.Join(err, b.close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return errors.Join(segment.OS().SyncDir(dir), segment.OS().SyncDir(filepath.Dir(dir)))
}

func openStateFile(path string) (b *boltFile, i identity, err error) {
	if err = verifyPages(path); err == nil {
		if b, err = openBolt(path); err != nil {
			return nil, i, fmt.Errorf("cannot open %s: %w", path, err)
		}
		s := &boltStore{b.transact}
		if i, err = loadIdentity(s); err == nil {
			err = verify(s, i)
		}
		if err == nil {
			return b, i, nil
		}
		_ = b.close()
	}
	if _, system := errors.AsType[*fs.PathError](err); system || errors.Is(err, errFormat) {
		return nil, i, fmt.Errorf("cannot open %s: %w", path, err)
	}
	return nil, i, fmt.Errorf("%s %w (%w); remove %s and start again, then run 'sluice controller replace' if the status asks for it",
		path, errDamaged, err, filepath.Dir(path))
}

// verify reads all state, because Raft panics if a part of it is missing.
func verify(s *boltStore, i identity) error {
	if i.Format != stateFormat {
		return fmt.Errorf("%w: it has format %d, not %d; run the version that wrote it", errFormat, i.Format, stateFormat)
	}
	if err := s.verifyChecksums(); err != nil {
		return err
	}
	snapshots, err := (&snapshotStore{stable: s}).List()
	if err != nil {
		return err
	}
	next := uint64(1)
	if len(snapshots) > 0 {
		next = snapshots[0].Index + 1
	}
	return verifyLog(s, next)
}

// verifyLog checks that the log has every entry from next on, and none from a term that the voter has not seen.
func verifyLog(s *boltStore, next uint64) error {
	term, err := s.GetUint64([]byte(termKey))
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	for ; err == nil && next <= last; next++ {
		var entry raft.Log
		if err := s.GetLog(next, &entry); err != nil {
			return fmt.Errorf("entry %d: %w", next, err)
		}
		if entry.Term > term {
			return fmt.Errorf("entry %d has term %d, but the current term is %d", next, entry.Term, term)
		}
	}
	return err
}
