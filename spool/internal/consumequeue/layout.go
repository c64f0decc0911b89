package consumequeue

import (
	"errors"
	"path/filepath"

	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

// Directories of the two layouts.
const (
	FilesDir  = "consumequeue" // RocketMQ's layout, with which its broker can take over the store
	PackedDir = "queues"       // all queues in two files; see package pack
)

// A layout stores the entries of all queues. read may be called at any time; the other methods need
// Store.mu, except in recovery.
type layout interface {
	// load sets each queue's bounds to the entries of records before a log offset. saved is the
	// checkpoint with that offset, or nil. It returns errIncomplete if entries are missing.
	load(saved *checkpoint.Slot, limit int64) error
	// reset removes the entries of records at or after base. A queue with no such records keeps its next offset.
	reset(base int64) error

	// read fills buf with entries from a queue offset on and returns their number, which is at least 1
	// without an error. It returns fs.ErrNotExist if they have been removed.
	read(q *Queue, at int64, buf []byte) (int, error)
	// afterMissing returns the offset at which a reader continues after fs.ErrNotExist.
	afterMissing(q *Queue, at int64) int64
	write(q *Queue, at int64, entries []byte) error

	// restart empties a queue whose first message will be at an offset. It returns the offset of the
	// first entry to write; those before at must be gaps.
	restart(q *Queue, at int64) (first int64, err error)
	// cut drops the entries from q.max on.
	cut(q *Queue, oldMax int64) error
	// release frees the entries below q.min.
	release(q *Queue, oldMin int64) error
	// remove drops all entries of some queues of a topic.
	remove(tp *topic, queues []*Queue) error

	// snapshot collects what must be durable before the checkpoint with that sequence.
	snapshot(sequence int64) (layoutSnapshot, error)
	// fileEntries returns Slot.FileEntries.
	fileEntries() int64
	close() error
}

type layoutSnapshot interface {
	// save makes the entries durable. It runs without Store.mu.
	save() error
	// done reports whether the checkpoint was saved. The caller holds Store.mu.
	done(saved bool)
	// cleanUp removes what no checkpoint needs any more. It runs without Store.mu.
	cleanUp() error
}

var errIncomplete = errors.New("queues are not complete")

func (s *Store) files() layout { return *s.layout.Load() }

// FileEntries returns the number of entries in one queue file, or 0 in the packed layout.
func (s *Store) FileEntries() int64 { return s.files().fileEntries() }

func (s *Store) setLayout(l layout) { s.layout.Store(&l) }

// openLayout chooses the layout. An existing store keeps its own.
func (s *Store) openLayout(saved *checkpoint.Slot, last storedir.LastRun) error {
	topics, err := s.dir.List(FilesDir)
	if err != nil {
		return err
	}
	packed, err := s.dir.Exists(PackedDir)
	if err != nil {
		return err
	}
	var replaced *fileLayout
	switch files := len(topics) > 0; {
	case !packed || !files:
		packed = packed || !files && s.o.Packed
	case saved != nil && saved.FileEntries == 0 && last.Foreign: // RocketMQ's broker created the files
		err = s.dir.FS.RemoveAll(s.dir.Path(FilesDir))
	case saved != nil && saved.FileEntries == 0 && last.Shutdown == storedir.Crash: // packing had not yet removed them
		replaced = s.newFileLayout()
	case saved != nil && saved.FileEntries > 0: // packing did not reach a checkpoint
		packed, err = false, s.dir.FS.RemoveAll(s.dir.Path(PackedDir))
	default: // in doubt, keep the layout that RocketMQ's broker can use
		packed, err = false, s.quarantinePacked()
	}
	if err != nil {
		return err
	}
	if packed {
		s.setLayout(&packedLayout{store: s, foreign: last.Foreign, replaced: replaced})
		return nil
	}
	files, err := s.openFileLayout(saved)
	if err == nil {
		s.setLayout(files)
	}
	return err
}

// quarantinePacked moves the packed queues into quarantine. On a full disk it deletes them, since they can be rebuilt.
func (s *Store) quarantinePacked() error {
	files, err := s.dir.List(PackedDir)
	for _, f := range files {
		if err == nil {
			err = s.dir.Quarantine(filepath.Join(PackedDir, f.Name()))
		}
	}
	if err != nil && !segment.NoSpace(err) {
		return err
	}
	return s.dir.FS.RemoveAll(s.dir.Path(PackedDir))
}
