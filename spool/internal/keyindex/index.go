// Package keyindex finds messages by key, unique key or tag. It follows the dispatcher through the
// commit log and adds each record's keys to the files of package index. Messages never wait for it,
// and whatever the files lack is added from the log. The files cover the segments; a compressed backlog has its own filters.
//
// Queries compare the real key, topic and time, so collisions and bad entries give no wrong results.
//
// With each checkpoint, the entries are synced, then the header, and then the indexed offset is saved. Slots are
// written when the file is full, idle or closed, and are rebuilt from the entries after a crash. A file that is
// invalid or failed to sync is quarantined and rebuilt.
package keyindex

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/storedir"
)

// maxCatchUp bounds the part of the log that a shutdown still indexes, and that a query waits for.
const maxCatchUp = 64 << 20

// An Index is the key index of one log. Its methods may be called concurrently.
type Index struct {
	log    *commitlog.Log
	queues *consumequeue.Store
	logger *slog.Logger
	files  *index.Index // nil if the store has no index
	start  startState

	ready    chan struct{} // closed once Run has recovered the files
	advanced wake.Signal
	indexed  atomic.Int64 // the keys of records before this log offset have been added
	queried  wake.Signal  // a query waits, so Run must not delay
	errors   atomic.Int64

	mu        sync.Mutex
	recovered bool
	closed    bool
	saved     checkpoint.IndexState // of the last successful sync
	keys      commitlog.KeyScanner
	summaries commitlog.SummaryReader
}

// startState is what recovery needs to know about the time of Open.
type startState struct {
	clean     bool
	truncated bool
	logEnd    int64
	sealed    int64 // after a crash of RocketMQ's broker, its checkpoint's index time; otherwise -1
	mark      *checkpoint.IndexMark
}

// Open lists the index files of a recovered log. The zero Geometry disables the index.
func Open(dir *storedir.Dir, log *commitlog.Log, queues *consumequeue.Store, st checkpoint.State, last storedir.LastRun, g index.Geometry) (*Index, error) {
	x := &Index{log: log, queues: queues, logger: dir.Logger, ready: make(chan struct{}), advanced: wake.NewSignal(), queried: wake.NewSignal()}
	if g == (index.Geometry{}) {
		return x, nil
	}
	g, err := fitToDisk(dir, g)
	if err != nil {
		return nil, fmt.Errorf("open index: %w", err)
	}
	name := otherDir
	if g == index.RocketMQ {
		name = rocketMQDir
	}
	x.files, err = index.Open(index.Options{
		FS: dir.FS, Dir: dir.Path(name), Geometry: g, Now: dir.Now, Logger: dir.Logger,
		SetAside: func(path string) error { return dir.Quarantine(filepath.Join(name, filepath.Base(path))) },
	})
	if err != nil {
		return nil, fmt.Errorf("open index: %w", err)
	}
	x.start = startState{clean: last.Shutdown == storedir.Clean, truncated: st.Truncation != nil, logEnd: log.End(), sealed: -1, mark: st.Index}
	if st.Index != nil {
		x.saved = checkpoint.IndexState{Mark: *st.Index, Sealed: st.IndexTime}
	}
	if last.Shutdown == storedir.ForeignCrash {
		x.start.sealed = st.IndexTime
	}
	return x, nil
}

// Recover cuts the files to the log as it was at Open, and finds where indexing continues. Run calls
// it, so that a start does not wait for it. Further calls do nothing.
func (x *Index) Recover() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case x.files == nil || x.recovered:
		return nil
	case x.closed:
		return commitlog.ErrClosed
	}
	// The files of deleted records go last, because the checkpoint may count their entries.
	last, err := x.files.Recover(x.start.clean, 0, x.start.logEnd, x.start.sealed)
	if err != nil {
		return errors.Join(err, x.files.Abandon())
	}
	next, known := x.resumeOffset(last)
	if !known && x.files.Files() > 0 {
		if x.start.mark != nil || x.files.Entries() > 0 { // a crash before the first checkpoint leaves an empty file
			x.logger.Error("the index does not match the log; rebuilding it")
		}
		if err := x.files.Reset(); err != nil {
			return err
		}
	}
	x.removeOld()
	x.indexed.Store(max(next, x.log.Base()))
	x.recovered = true
	return nil
}

// resumeOffset returns the log offset before which all keys are in the files, whose last record is at last.
func (x *Index) resumeOffset(last int64) (next int64, known bool) {
	mark := x.start.mark
	if mark != nil {
		// Fewer entries than at the checkpoint mean missing files, unless a truncation removed them.
		if x.files.Entries() < mark.Entries && !x.start.truncated {
			return 0, false
		}
		next = min(mark.Indexed, x.start.logEnd)
	}
	if last < max(next, x.log.Base()) {
		if mark == nil {
			return 0, false
		}
		return max(next, last+1), true // before the segments, it need not be a record boundary
	}
	_, err := x.log.Reader.Scan(last, x.start.logEnd, commitlog.Visitor{
		Record: func(v *message.View) bool {
			next, known = last+int64(v.Size()), true
			return false
		},
		Damage: func(commitlog.Damage) error { return commitlog.ErrNoRecord },
	})
	if err != nil || !known {
		return 0, false
	}
	return next, true
}

// Sync makes the index durable and returns its part of the checkpoint. After a failure it returns the previous state.
func (x *Index) Sync() checkpoint.IndexState {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.recovered {
		return x.saved
	}
	if !x.closed {
		if err := x.files.Sync(); err != nil {
			x.logger.Error("cannot sync the index", "err", err)
			x.errors.Add(1)
			if x.rewindLocked() {
				x.saved.Mark = checkpoint.IndexMark{Indexed: x.indexed.Load()}
			}
			return x.saved
		}
	}
	x.saved = checkpoint.IndexState{
		Mark:   checkpoint.IndexMark{Indexed: x.indexed.Load(), Entries: x.files.Entries()},
		Sealed: x.files.Sealed(), Unsealed: x.files.Unsealed(),
	}
	return x.saved
}

// rewindLocked moves back to records whose keys a failed write has lost, and reports whether there are any.
func (x *Index) rewindLocked() bool {
	at, lost := x.files.Again()
	if lost {
		x.indexed.Store(min(at, x.indexed.Load()))
	}
	return lost
}

// Shutdown indexes the remaining records, unless they exceed maxCatchUp, and closes the files cleanly.
func (x *Index) Shutdown() {
	var err error
	for more := true; more && err == nil && x.behind(x.queues.Dispatched()) < maxCatchUp; {
		more, err = x.Step()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.recovered && !x.closed {
		err = errors.Join(err, x.files.Close())
		x.closed = true
	}
	if err != nil {
		x.logger.Error("cannot close the index", "err", err)
	}
}

// Close closes the files without saving them.
func (x *Index) Close() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.files == nil || x.closed {
		return nil
	}
	x.closed = true
	return x.files.Abandon()
}

// Stats describe the index.
type Stats struct {
	Behind  int64 // dispatched bytes that are not indexed yet
	Entries int64
	Errors  int64 // failed steps since Open
}

// Stats returns the zero value if the store has no index.
func (x *Index) Stats() Stats {
	if x.files == nil {
		return Stats{}
	}
	return Stats{x.behind(x.queues.Dispatched()), x.files.Entries(), x.errors.Load()}
}
