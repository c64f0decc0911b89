// Package consumequeue keeps the consume queues: for each queue of each topic, the list of its
// messages' places in the commit log. It dispatches records into them, reads messages through them,
// and keeps the cursors, which are durable read positions in them.
//
// Queues are derived from the log and are rebuilt from it when they are damaged. They contain only
// committed records.
//
// The dispatcher writes entries without syncing, and retries failed writes. A read rebuilds a bad entry from the log
// between its neighbours.
//
// To delete a topic: flush the log; save the tombstone; remove the queue files; save cursors and checkpoint. To switch
// to the packed layout: copy all entries; save a checkpoint; remove consumequeue/.
//
// A lowered cursor is saved before any append, or it would skip new messages. A leader saves a cursor's "since" beyond
// the tombstones that it has dropped, because a follower may still have them. Its retention never waits for a save of
// the cursors, which may wait for followers.
//
// The catalog of the packed layout is rewritten at four times its initial size, and at least 1 MiB. Without the
// checkpoint's frame, or after Apache's broker has had the store, the queues are rebuilt from the log. Recovery
// removes the layout that the checkpoint does not name. On a full disk, it leaves work to the dispatcher or the next
// start.
package consumequeue

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/seed"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/tombstones"
)

// Options configure a Store. spool.Options documents them and sets their defaults.
type Options struct {
	Packed         bool
	FileEntries    int
	MaxOpenFiles   int
	DelayLevels    message.DelayLevels
	CursorInterval time.Duration
	LazyCursors    bool          // see Cursor.AdvanceLazily
	Seed           *seed.Trailer // if not nil, the queues are empty and get these bounds
	CursorsStay    bool          // a cursor that retention overtakes keeps its offset
}

// A Store is the consume queues of one log. Its methods may be called concurrently.
type Store struct {
	Barrier   Barrier
	Deletions Deletions

	o      Options
	dir    *storedir.Dir
	logger *slog.Logger
	log    *commitlog.Log

	table   table
	layout  atomic.Pointer[layout] // set by Open, and again by packIfLarge
	cursors CursorSet

	readAhead readAhead

	// mu is held for a dispatch pass and for every other change of queue files or bounds. It comes
	// after the log's append lock, and before the locks of the table, the layout and a Queue.
	mu         sync.Mutex
	dispatcher dispatcher
	totals     totals
	tombstones *tombstones.File

	dispatched atomic.Int64 // records before this log offset are in their queues; set under mu
	minsBase   atomic.Int64 // the log base that the queues' minimum offsets reflect
	progress   wake.Signal

	tombstoneVersion atomic.Uint64

	badRecords, gaps, unreadable, dispatchErrors, repaired atomic.Int64
}

// totals are sums over all queues, for checkpoints.
type totals struct {
	maxSum   int64
	minSum   int64
	minValid bool  // minSum has been computed
	nonEmpty int   // queues that have or had messages
	ahead    int64 // the part of maxSum for records at or after Store.dispatched, after a failed pass
}

// Close closes all files without saving them.
func (s *Store) Close() error {
	s.Barrier.close()
	errs := []error{s.tombstones.Close()}
	if s.layout.Load() != nil {
		errs = append(errs, s.files().close())
	}
	if s.cursors.progress != nil {
		s.cursors.progress.Close()
	}
	if s.cursors.file != nil {
		errs = append(errs, s.cursors.file.Close())
	}
	return errors.Join(errs...)
}

// Cursors returns the store's cursors.
func (s *Store) Cursors() *CursorSet { return &s.cursors }

// Dispatched returns the log offset before which every record is in its queue.
func (s *Store) Dispatched() int64 { return s.dispatched.Load() }

// Progress is notified after each dispatch pass. It has one receiver, the key index.
func (s *Store) Progress() wake.Signal { return s.progress }

// LastStoreTime returns the store time of the newest dispatched record in ms.
func (s *Store) LastStoreTime() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dispatcher.storeTime
}

// Stats are the store's counters since Open.
type Stats struct{ BadRecords, Gaps, Unreadable, DispatchErrors, Repaired, LostByCursors int64 }

// Stats returns the store's counters.
func (s *Store) Stats() Stats {
	return Stats{s.badRecords.Load(), s.gaps.Load(), s.unreadable.Load(), s.dispatchErrors.Load(), s.repaired.Load(), s.cursors.lost.Load()}
}
