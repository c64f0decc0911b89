package commitlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

// ErrNoBoundary means that no record begins at an offset, or that the log ends before it.
var ErrNoBoundary = errors.New("no record begins there")

// Committed returns the offset that bounds every reader.
func (l *Log) Committed() int64 {
	if l.o.AsyncFlush {
		return min(l.End(), l.confirmed.load())
	}
	return l.Durable()
}

// Durable returns the offset before which all records are both flushed and committed.
func (l *Log) Durable() int64 { return min(l.Flushed(), l.confirmed.load()) }

// CommittedSignal is notified when Committed may have grown. It has one receiver, the dispatcher.
func (l *Log) CommittedSignal() wake.Signal { return l.committedSignal }

// WaitCommitted returns nil once Committed has reached end. The caller may run the flush for all waiters.
func (l *Log) WaitCommitted(ctx context.Context, end int64) error {
	if err := l.waitStored(ctx, end, false); err != nil {
		return err
	}
	return l.waitFor(ctx, &l.confirmed, end, l.commitsStopped)
}

// WaitDurable returns nil once Durable has reached end. It flushes in both flush modes.
func (l *Log) WaitDurable(ctx context.Context, end int64) error {
	if err := l.FlushTo(ctx, end); err != nil {
		return err
	}
	return l.waitFor(ctx, &l.confirmed, end, l.commitsStopped)
}

// WaitUnlessSuspended is WaitCommitted, or WaitDurable if flush is set. It also fails if the log is
// suspended before end is confirmed.
func (l *Log) WaitUnlessSuspended(ctx context.Context, end int64, flush bool) error {
	if err := l.waitStored(ctx, end, flush); err != nil {
		return err
	}
	return l.waitFor(ctx, &l.confirmed, end, l.commitsInterrupted)
}

// waitStored waits until the flush mode counts the records before end as stored on this host, or
// until they are flushed if flush is set.
func (l *Log) waitStored(ctx context.Context, end int64, flush bool) error {
	if flush || !l.o.AsyncFlush {
		return l.FlushTo(ctx, end)
	}
	return l.Failure()
}

// Suspend rejects appends with ErrSuspended and reason, or accepts them again if reason is nil.
func (l *Log) Suspend(reason error) {
	if reason != nil {
		reason = fmt.Errorf("%w: %w", ErrSuspended, reason)
	}
	l.gate.Set(rankSuspended, reason)
	l.confirmed.wake()
}

// Suspended returns the error that Suspend has set, or nil.
func (l *Log) Suspended() error {
	if l.gate.Err() == nil {
		return nil
	}
	return l.gate.Reason(rankSuspended)
}

// StopCommits permanently rejects appends and fails all waits for an offset that is not confirmed.
// Flushes continue to work.
func (l *Log) StopCommits() {
	l.gate.Set(rankClosed, ErrClosed)
	l.confirmed.wake()
}

// commitsStopped returns why no further Commit can be expected, or nil.
func (l *Log) commitsStopped() error {
	switch err := l.Failure(); {
	case errors.Is(err, ErrClosed): // a waiter that StopCommits has woken may run only after the close
		return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
	case err != nil, l.gate.Err() == nil:
		return err
	}
	if err := l.gate.Reason(rankClosed); err != nil {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
	}
	return nil
}

// commitsInterrupted is commitsStopped, and also reports a suspension.
func (l *Log) commitsInterrupted() error {
	if err := l.commitsStopped(); err != nil {
		return err
	}
	if err := l.Suspended(); err != nil {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, err)
	}
	return nil
}

// WaitAppended returns nil once End is beyond offset.
func (l *Log) WaitAppended(ctx context.Context, offset int64) error {
	return l.waitFor(ctx, &l.end, offset+1, l.Failure)
}

// Commit declares that the replicas have all records before offset. It ignores an offset that is
// not beyond an earlier one. Any other offset must be a record boundary of this log.
func (l *Log) Commit(offset int64) error {
	if l.o.Role == Standalone {
		return errors.New("cannot set the committed offset: the spool is not replicated")
	}
	if offset <= l.confirmed.load() {
		return nil
	}
	// A reader would take a record that the committed offset splits for damage.
	if offset != l.Flushed() && !l.Reader.IsBoundary(offset) {
		return fmt.Errorf("cannot commit offset %d of a log that ends at %d: %w", offset, l.End(), ErrNoBoundary)
	}
	l.confirmed.raise(offset)
	l.committedSignal.Notify()
	return nil
}

// waitFor blocks until w has reached offset, failure returns an error or ctx ends. Whoever
// changes the result of failure must wake w afterwards.
func (l *Log) waitFor(ctx context.Context, w *watermark, offset int64, failure func() error) error {
	for w.load() < offset {
		changed := w.changed()
		if w.load() >= offset {
			break
		}
		if err := failure(); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// A watermark is an offset that goroutines can wait for. Without waiters, an update takes no lock.
type watermark struct {
	value  atomic.Int64
	waited atomic.Bool

	mu   sync.Mutex
	next chan struct{}
}

func (w *watermark) load() int64 { return w.value.Load() }

func (w *watermark) store(v int64) {
	w.value.Store(v)
	w.wake()
}

func (w *watermark) raise(v int64) {
	for old := w.load(); old < v; old = w.load() {
		if w.value.CompareAndSwap(old, v) {
			w.wake()
		}
	}
}

// changed returns a channel that the next wake closes. The caller must check its condition again before it waits.
func (w *watermark) changed() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == nil {
		w.next = make(chan struct{})
	}
	w.waited.Store(true)
	return w.next
}

func (w *watermark) wake() {
	if !w.waited.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next != nil {
		close(w.next)
		w.next = nil
	}
	w.waited.Store(false)
}
