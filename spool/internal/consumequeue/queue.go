package consumequeue

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/pack"
)

// A Queue is one queue of a topic. Its offsets count messages from 0. Its methods may be called concurrently.
// Package spool exports them all, so none may bypass the store's locks or hand out its state.
type Queue struct {
	target commitlog.Target
	topic  *topic
	id     int32
	waited atomic.Bool // grown or watches may be set

	min, max atomic.Int64              // offsets in [min, max) have an entry and a record
	floor    atomic.Int64              // readers do not see offsets below it; not stored
	cursors  atomic.Pointer[[]*Cursor] // replaced under CursorSet.mu

	pending []byte      // entries that are dispatched but not written; guarded by Store.mu
	packed  *pack.Queue // set once by packedLayout

	mu      sync.Mutex
	grown   chan struct{} // closed at the next growth; created by the first waiter
	watches *Watch        // a linked list
}

// Topic returns the name of the queue's topic.
func (q *Queue) Topic() string { return q.topic.name }

// ID returns the queue's number within its topic.
func (q *Queue) ID() int32 { return q.id }

// TargetOf returns the append position of q. It is not a method, so that only the spool's packages can move it.
func TargetOf(q *Queue) *commitlog.Target { return &q.target }

// QueueOf returns the queue whose append position t is.
func QueueOf(t *commitlog.Target) *Queue { return t.Queue().(*Queue) }

// Min returns the smallest readable offset, or Max if there is none.
func (q *Queue) Min() int64 {
	if floor := q.floor.Load(); floor > 0 {
		return max(q.min.Load(), min(floor, q.max.Load()))
	}
	return q.min.Load()
}

// StoredMin is Min including hidden messages, so that only a deletion raises it.
func (q *Queue) StoredMin() int64 { return q.min.Load() }

// DispatchedMax returns the offset after the newest dispatched message. Unlike Max it never waits, so on a busy queue
// it may lack acknowledged messages. It is for sends, watchers of a queue, and loops over all queues; see Spool.CatchUp.
func (q *Queue) DispatchedMax() int64 { return q.max.Load() }

// MarkedEnd returns the offset after the newest message in a batch that Spool.MarkBatches has matched.
// It may be beyond DispatchedMax.
func (q *Queue) MarkedEnd() int64 { return q.target.MarkedEnd.Load() }

// Tail returns the queue's end without waiting for a running append.
func (q *Queue) Tail() commitlog.Tail { return q.target.Tail() }

// Deletions returns how often the topic has been deleted since Open.
func (q *Queue) Deletions() int64 { return q.topic.deletions.Load() }

// ShowFrom hides the messages before an offset until the next Open, and shows the later ones that were hidden. It moves
// no cursor, and one that stays before the offset retains its messages.
func (q *Queue) ShowFrom(offset int64) {
	if q.floor.Swap(offset) != offset {
		q.Wake()
	}
}

// Hide makes the messages before an offset unreadable until the next Open.
func (q *Queue) Hide(before int64) {
	if before > q.Min() {
		defer q.Wake() // a waiting reader may have begun before the new minimum
	}
	for floor := q.floor.Load(); floor < before && !q.floor.CompareAndSwap(floor, before); {
		floor = q.floor.Load()
	}
}

// GiveUp advances all cursors to an offset, and hides the messages before it until the next Open.
func (q *Queue) GiveUp(before int64) {
	for _, c := range q.Cursors() {
		c.Advance(before)
	}
	q.Hide(before)
}

// next returns the offset of the next entry to dispatch. The caller holds Store.mu.
func (q *Queue) next() int64 { return q.max.Load() + int64(len(q.pending)/EntrySize) }

// setBounds is for recovery and deletion.
func (q *Queue) setBounds(from, to int64) {
	q.min.Store(from)
	q.max.Store(to)
	q.topic.store.readAhead.invalidate()
}

// Wait returns nil once DispatchedMax is above offset or the topic has been deleted, or else ctx's error.
func (q *Queue) Wait(ctx context.Context, offset int64) error {
	for q.DispatchedMax() <= offset {
		q.mu.Lock()
		if q.grown == nil {
			q.grown = make(chan struct{})
		}
		grown, deletions := q.grown, q.Deletions()
		q.waited.Store(true)
		q.mu.Unlock()
		// This check sees growth before waited was set; later growth closes the channel.
		if q.DispatchedMax() > offset {
			break
		}
		select {
		case <-grown:
			if q.Deletions() != deletions {
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Wake wakes all waiters and watches, as growth does.
func (q *Queue) Wake() {
	if !q.waited.Load() {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.grown != nil {
		close(q.grown)
		q.grown = nil
	}
	for w := q.watches; w != nil; {
		next := w.next
		if w.postpone == nil || !w.postpone() {
			q.unlinkLocked(w)
			w.Grown()
		}
		w = next
	}
	q.waited.Store(q.watches != nil)
}

// A Watch waits for a queue to grow without a goroutine. The zero value with Grown set is ready.
// It must not be copied while it waits, and may be reused afterwards.
type Watch struct {
	// Grown is called once for each Queue.Watch that returned true, unless Unwatch comes first. It may
	// report growth from just before the call. It blocks dispatch, so it must only start work, and
	// must not call the queue.
	Grown func()

	postpone   func() bool
	waiting    bool // this and the links are guarded by Queue.mu
	next, prev *Watch
}

// Postpone makes w go on waiting, without a call of Grown, whenever postpone returns true. Call it before w first waits.
func (w *Watch) Postpone(postpone func() bool) { w.postpone = postpone }

// Watch makes w wait until there is a message at offset, which is the Next of a Read, or the topic is
// deleted. If that is already so, it returns false and w does not wait.
func (q *Queue) Watch(offset int64, w *Watch) bool {
	q.mu.Lock()
	w.waiting, w.next, w.prev = true, q.watches, nil
	if q.watches != nil {
		q.watches.prev = w
	}
	q.watches = w
	q.waited.Store(true)
	q.mu.Unlock()
	// This check sees growth before waited was set; later growth wakes w.
	return q.DispatchedMax() == offset || !q.Unwatch(w)
}

// Unwatch ends the wait of w. It returns false if Grown has been or is about to be called.
func (q *Queue) Unwatch(w *Watch) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !w.waiting {
		return false
	}
	q.unlinkLocked(w)
	return true
}

func (q *Queue) unlinkLocked(w *Watch) {
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		q.watches = w.next
	}
	if w.next != nil {
		w.next.prev = w.prev
	}
	w.waiting, w.next, w.prev = false, nil, nil
}
