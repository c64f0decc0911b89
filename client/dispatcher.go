package client

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// ErrDeadLetter, wrapped in a handler's error, moves the failed messages to the group's dead-letter
// topic without further retries.
var ErrDeadLetter = errors.New("dead letter")

// Partial returns the error for a batch of which only some messages have failed. The others count as consumed,
// except that an orderly consumer repeats everything from the first failed message on. The failed messages
// must be pointers from the batch. Without any, Partial returns nil.
func Partial(err error, failed ...*Message) error {
	if len(failed) == 0 {
		return nil
	}
	return &partialError{err, slices.Clone(failed)}
}

type partialError struct {
	cause  error
	failed []*Message
}

func (e *partialError) Error() string {
	return fmt.Sprintf("%d messages of the batch failed: %v", len(e.failed), e.cause)
}

func (e *partialError) Unwrap() error { return e.cause }

var errHandlerPanic = errors.New("handler panicked")

const (
	unlimited = -1
	// maxLocalBackoff bounds the growing delay of local retries.
	maxLocalBackoff = time.Minute
)

// A dispatcher calls a handler with the batches of a member's cache, and deals with its failures.
// Workers start on demand, one at a time, and end when the cache has nothing for them.
type dispatcher struct {
	m             *member
	listener      Listener
	batchSize     int
	concurrency   int // or unlimited
	maxRetries    int // or unlimited
	retryInterval time.Duration
	timeout       time.Duration // of a call; 0: none

	deadLetters atomic.Int64

	// Guarded by the cache's lock.
	workers  map[*worker]struct{}
	starting bool
}

// attach makes the dispatcher empty the cache of m.
func (d *dispatcher) attach(m *member) {
	d.m, m.handler, m.cache.notify = m, d, d.startWorkerLocked
	d.workers = make(map[*worker]struct{})
}

func (d *dispatcher) startWorkerLocked() {
	if !d.starting && len(d.workers) != d.concurrency {
		w := new(worker)
		d.starting, d.workers[w] = true, struct{}{}
		go d.work(w)
	}
}

func (d *dispatcher) work(w *worker) {
	cache, b := &d.m.cache, &w.batch
	cache.mu.Lock()
	d.starting = false
	for cache.takeLocked(b, d.batchSize) {
		w.offset, w.reported = b.items[0].offset, 0
		cache.mu.Unlock()
		retryAfter, now := d.deliver(w)
		cache.mu.Lock()
		if d.m.o.syncCommit {
			cache.holdLocked(b.q) // an ordered queue's next batch waits for the commit
			cache.settleLocked(b, retryAfter, now)
			cache.mu.Unlock()
			_ = d.m.commit(b.q.ctx, b.q, false) // a failure is logged, and repeated at the next interval
			cache.mu.Lock()
			b.items = b.items[:0]
		}
		cache.settleLocked(b, retryAfter, now)
	}
	delete(d.workers, w)
	cache.mu.Unlock()
}

// deliver marks the items that are finished. It returns when to repeat the others, and the handler's end time.
func (d *dispatcher) deliver(w *worker) (retryAfter time.Duration, end time.Time) {
	b := &w.batch
	if err := d.m.load(b.q.ctx, b); err != nil {
		return d.m.o.pullErrorInterval, time.Now()
	}
	if !d.m.holdsLock(b.q) {
		return d.retryInterval, time.Now()
	}
	ms, start := b.messages(), time.Now()
	w.calledAt.Store(int64(start.Sub(d.m.startedAt)) + 1)
	err := d.call(b.q.handlers, ms)
	w.calledAt.Store(0)
	end = time.Now()
	failed := failedItems(b.items, err)
	b.q.sub.stats.consumed.add(len(b.items)-len(failed), end.Sub(start))
	for _, it := range b.items {
		it.done = true
	}
	if len(failed) > 0 {
		b.q.sub.stats.failed.add(len(failed), 0)
		retryAfter = d.fail(b, failed, err)
	}
	return retryAfter, end
}

// call runs the hooks and the handler. A panic in either is a failure.
func (d *dispatcher) call(ctx context.Context, ms []*Message) (err error) {
	if d.timeout > 0 {
		limited, cancel := context.WithTimeout(ctx, d.timeout)
		defer cancel()
		ctx = limited
	}
	defer d.recoverInto(&err)
	ctx, after := d.m.c.beforeConsume(ctx, ms)
	defer func() { after(err) }()
	defer d.recoverInto(&err)
	return d.listener(ctx, ms)
}

func (d *dispatcher) recoverInto(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("%w: %v", errHandlerPanic, r)
		d.m.logger.Error("handler panicked; treating the delivery as failed", "panic", r, "stack", string(debug.Stack()))
	}
}

// failedItems returns the items to which a handler's error applies.
func failedItems(items []*item, err error) []*item {
	if err == nil {
		return nil
	}
	// Only a wrapped chain counts. With errors.Join, another error could concern the remaining messages.
	for e := err; e != nil; e = errors.Unwrap(e) {
		partial, ok := e.(*partialError) //nolint:errorlint // unwrapped by the loop
		if !ok {
			continue
		}
		for _, m := range partial.failed {
			if !slices.ContainsFunc(items, func(it *item) bool { return it.delivered == m }) {
				return items // a copy: it is unknown which message is meant
			}
		}
		return slices.DeleteFunc(slices.Clone(items), func(it *item) bool { return !slices.Contains(partial.failed, it.delivered) })
	}
	return items
}

// fail hands failed items to the broker or keeps them for a local retry, and returns that retry's delay.
func (d *dispatcher) fail(b *batch, failed []*item, cause error) (retryAfter time.Duration) {
	q := b.q
	// A handler that was interrupted has not failed: the queue's next owner gets the message unchanged.
	interrupted := q.handlers.Err() != nil
	if !interrupted {
		d.m.logger.Warn("handler failed", "queue", q.queue, "offset", failed[0].offset, "messages", len(failed), "err", cause)
	}
	blocked, failures := false, 0
	for _, it := range b.items {
		switch {
		case !slices.Contains(failed, it):
			it.done = !d.m.o.ordered || it.offset < failed[0].offset // the handler may have stopped at the failure
		case interrupted:
			it.done = false
		default:
			it.done = !blocked && d.sendBackIfDue(q, it, cause)
			it.failures++
			it.m = new(*it.m) // the handler may have kept the original
			it.m.ReconsumeTimes++
			failures = max(failures, it.failures)
		}
		blocked = blocked || d.m.o.ordered && !it.done
	}
	return d.localDelay(cause, failures)
}

// localDelay returns when to repeat messages in this process, after their most failures.
func (d *dispatcher) localDelay(cause error, failures int) time.Duration {
	switch requested := requestedDelay(cause); {
	case requested > 0 && (d.m.o.ordered || d.m.broadcasts()):
		return requested
	case requested > 0: // the broker could not take them back, and they hold up their queue's offset
		return min(max(requested, d.retryInterval), maxLocalBackoff)
	case d.m.o.ordered:
		return d.retryInterval
	}
	return max(d.retryInterval, wake.Backoff{Min: d.retryInterval, Max: maxLocalBackoff}.Base(failures-1))
}

// sendBackIfDue reports whether the broker has taken over a failed message. Ordered and broadcasting consumers
// cannot use the retry topic, so they retry locally and send back only dead letters.
func (d *dispatcher) sendBackIfDue(q *processQueue, it *item, cause error) bool {
	dead := errors.Is(cause, ErrDeadLetter) || d.maxRetries != unlimited && int(it.reconsumed)+it.failures >= d.maxRetries
	if !dead && (d.m.o.ordered || d.m.broadcasts()) {
		return false
	}
	if err := d.m.sendBack(q, it, dead, requestedDelay(cause)); err != nil {
		d.m.logger.Warn("cannot send a failed message back; retrying it here", "queue", q.queue, "offset", it.offset, "err", err)
		return false
	}
	if dead {
		d.deadLetters.Add(1)
		d.m.logger.Warn("message moved to the dead-letter topic", "queue", q.queue, "offset", it.offset, "id", it.delivered.ID())
	}
	return true
}

// callDirectly calls the handler for a message from outside the cache. In a queue that the member reads,
// the call counts as a batch in flight, so it never overlaps another call of an ordered consumer.
func (d *dispatcher) callDirectly(queue Queue, msg *Message) error {
	q := d.m.active(queue)
	if q == nil {
		if err := context.Cause(d.m.ctx); err != nil {
			return err
		}
		return d.call(d.m.ctx, []*Message{msg})
	}
	release, err := d.m.cache.reserve(q, d.m.c.o.CallTimeout)
	if err != nil {
		return err
	}
	defer release()
	return d.call(q.handlers, []*Message{msg})
}
