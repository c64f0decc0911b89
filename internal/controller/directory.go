package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/spool/segment"
)

// The files of the state directory.
const (
	stateFile = "raft.db"
	lockFile  = "lock"
)

var errFormat = errors.New("this version of Sluice cannot read the controller's state")

// A directory is a locked state directory.
type directory struct {
	*boltStore
	lock segment.Lock
}

func (d directory) Close() error { return errors.Join(d.boltStore.Close(), d.lock.Close()) }

// openDirectory locks dir, creates the state of voter id if there is none, and verifies the state.
func openDirectory(dir, id string) (storage, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, fmt.Errorf("cannot create the controller's state directory: %w", err)
	}
	lock, err := segment.OS().Lock(filepath.Join(dir, lockFile))
	if err != nil {
		return nil, fmt.Errorf("cannot use the controller's state directory %s: %w", dir, err)
	}
	path := filepath.Join(dir, stateFile)
	var s *boltStore
	if _, err = os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		err = createStateFile(path, id)
	}
	if err == nil {
		s, err = openStateFile(path)
	}
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return directory{s, lock}, nil
}

// createStateFile gives the file its name only once it is complete. A file without an identity is therefore damaged.
func createStateFile(path, id string) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot create %s: %w", path, err)
		}
	}()
	temporary, dir := path+".tmp", filepath.Dir(path)
	if err := os.RemoveAll(temporary); err != nil {
		return err
	}
	s, err := openBolt(temporary)
	if err != nil {
		return err
	}
	if err := errors.Join(s.createBuckets(), newIdentity(id).save(s), s.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return errors.Join(segment.OS().SyncDir(dir), segment.OS().SyncDir(filepath.Dir(dir)))
}

func openStateFile(path string) (s *boltStore, err error) {
	if err = verifyPages(path); err == nil {
		if s, err = openBolt(path); err != nil {
			return nil, fmt.Errorf("cannot open %s: %w", path, err)
		}
		if err = verify(s); err == nil {
			return s, nil
		}
		_ = s.Close()
	}
	if _, system := errors.AsType[*fs.PathError](err); system || errors.Is(err, errFormat) {
		return nil, fmt.Errorf("cannot open %s: %w", path, err)
	}
	return nil, fmt.Errorf("%s is damaged (%w); remove %s and start again, then run 'sluice controller replace' for this voter unless it is the only one",
		path, err, filepath.Dir(path))
}

// verify reads all state, because Raft panics if a part of it is missing.
func verify(s *boltStore) error {
	i, err := loadIdentity(s)
	if err != nil {
		return err
	}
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
func verifyLog(s storage, next uint64) error {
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
