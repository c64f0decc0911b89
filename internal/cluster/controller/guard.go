package controller

import (
	"errors"
	"runtime"

	"github.com/hashicorp/raft"
)

// A guardedStorage reports the failures of a disk, so that the controller can stop Raft and try again later.
//
// Raft panics if it cannot save its term or read a committed entry, which would end every role of the process.
// Those two methods end the calling goroutine instead. Raft's deferred calls release its waiters.
type guardedStorage struct {
	storage
	fail func(error)
}

func (s guardedStorage) report(err error) error {
	if err != nil {
		s.fail(err)
	}
	return err
}

func (s guardedStorage) StoreLogs(entries []*raft.Log) error {
	return s.report(s.storage.StoreLogs(entries))
}

func (s guardedStorage) DeleteRange(first, last uint64) error {
	return s.report(s.storage.DeleteRange(first, last))
}

func (s guardedStorage) Set(key, value []byte) error { return s.report(s.storage.Set(key, value)) }

func (s guardedStorage) SetUint64(key []byte, n uint64) error {
	if s.report(s.storage.SetUint64(key, n)) != nil {
		runtime.Goexit()
	}
	return nil
}

func (s guardedStorage) GetLog(index uint64, entry *raft.Log) error {
	err := s.storage.GetLog(index, entry)
	if !errors.Is(err, raft.ErrLogNotFound) && s.report(err) != nil {
		runtime.Goexit()
	}
	return err
}
