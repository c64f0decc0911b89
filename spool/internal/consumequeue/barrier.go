package consumequeue

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol/message"
)

// A message is acknowledged when it is committed, and dispatched afterwards, so that sends never wait for queue files.
// A reader that reaches the end of a queue closes that gap by waiting for the dispatcher. It may hold any lock except
// Store.mu and those after it.

// maxReadWait bounds a reader's wait for a dispatcher that is stuck, as on a full or stalled disk.
const maxReadWait = time.Second

// A Barrier lets readers wait for the dispatcher.
type Barrier struct {
	store   *Store
	started atomic.Bool  // RunDispatch or Close has been called; set under Store.mu
	overdue atomic.Int64 // no reader waits until this log offset is dispatched

	mu   sync.Mutex
	next chan struct{} // closed after the next pass; created by the first waiter
}

func (b *Barrier) nextPass() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = make(chan struct{})
	}
	return b.next
}

func (b *Barrier) endPass() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next != nil {
		close(b.next)
		b.next = nil
	}
}

// Max returns the offset after the newest readable message. A message is readable once WaitDurable has returned nil
// for it: Max, and every read that reaches the queue's end, waits for its dispatch. If that takes a second, as on a
// full or stalled disk, they see only the dispatched messages, without waiting again, until dispatch has caught up.
//
// The caller must not hold Store.mu. The spool's own background work uses DispatchedMax.
func (q *Queue) Max() int64 {
	if s := q.topic.store; s.Dispatched() < s.log.Committed() && q.mayGrow() {
		s.Barrier.CatchUp()
	}
	return q.DispatchedMax()
}

// MaxFor returns DispatchedMax if count messages from an offset on are dispatched, and otherwise Max.
func (q *Queue) MaxFor(offset, count int64) int64 {
	if end := q.DispatchedMax(); offset <= end-count {
		return end
	}
	return q.Max()
}

// Clamp returns min(offset, q.Max()). It waits only if offset is beyond DispatchedMax.
func (q *Queue) Clamp(offset int64) int64 {
	if offset <= q.DispatchedMax() {
		return offset
	}
	return min(offset, q.Max())
}

// mayGrow reports whether appended messages may be waiting for dispatch. A light queue has no tail that would tell.
func (q *Queue) mayGrow() bool {
	return q.target.Tail().Next > q.DispatchedMax() || message.IsLightQueue(q.Topic())
}

// CatchUp waits until the records that are committed now are dispatched, for at most maxReadWait. After a
// timeout, no call waits until the dispatcher has passed these records, so a stall delays readers only once.
func (b *Barrier) CatchUp() {
	end := b.store.log.Committed()
	if at := b.store.Dispatched(); at >= end || at < b.overdue.Load() {
		return
	}
	if !b.started.Load() && b.dispatchBeforeRun(end) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxReadWait)
	defer cancel()
	if b.awaitOffset(ctx, end) != nil {
		b.overdue.Store(end)
	}
}

// dispatchBeforeRun dispatches up to a log offset, because a message can be acknowledged before the goroutine of
// RunDispatch has begun. It returns false if that has begun meanwhile.
func (b *Barrier) dispatchBeforeRun(end int64) bool {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	if b.started.Load() {
		return false
	}
	for b.store.Dispatched() < end {
		if more, err := b.store.dispatchLocked(); err != nil || !more {
			b.overdue.Store(end) // RunDispatch retries and reports the cause
			break
		}
	}
	return true
}

// endDispatchByReaders waits for a running dispatchBeforeRun, and prevents further ones.
func (b *Barrier) endDispatchByReaders() {
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	b.started.Store(true)
}

// close makes all later calls of CatchUp return at once.
func (b *Barrier) close() {
	b.overdue.Store(math.MaxInt64)
	b.endDispatchByReaders()
}

// Await returns nil once RunDispatch has dispatched the records that are committed now.
func (b *Barrier) Await(ctx context.Context) error {
	return b.awaitOffset(ctx, b.store.log.Committed())
}

func (b *Barrier) awaitOffset(ctx context.Context, end int64) error {
	b.store.log.CommittedSignal().Notify() // an append that only ended a segment has not done so
	for {
		passed := b.nextPass()
		if b.store.Dispatched() >= end {
			return nil
		}
		select {
		case <-passed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
