package commitlog

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// lazyFlushDelay is how long records that nobody waits for stay unflushed under synchronous flush.
// A flush that somebody waits for usually comes first.
const lazyFlushDelay = 2 * time.Millisecond

// A flusher is the state of the group commit. A caller that needs a flush and finds none running
// flushes everything written so far, for all waiters.
type flusher struct {
	appended wake.Signal
	count    atomic.Int64 // of successful flushes
	urgent   atomic.Int32 // running calls of FlushNow
	hurry    wake.Signal  // ends the flush window

	mu      sync.Mutex
	running bool
	shared  bool          // other callers waited for the last flush
	done    chan struct{} // closed when the running flush ends; created by its first waiter

	// Only the running flush uses these fields.
	oldest *segment.Segment // the oldest segment that may have unsynced bytes
	// rewrite is a range that recovery found in the page cache. An earlier process may have seen its
	// sync fail, after which the kernel marks the pages clean, so the next flush writes it again.
	rewrite record.Span
}

// Flushed returns the offset before which all records survive a power cut on this host.
func (l *Log) Flushed() int64 { return l.flushed.Load() }

// Flush is FlushTo(End()).
func (l *Log) Flush(ctx context.Context) error { return l.FlushTo(ctx, l.End()) }

// FlushTo returns nil once Flushed has reached end. It never waits for a replica. An error other
// than ctx's is permanent: the records may not be on disk, and the log rejects appends.
func (l *Log) FlushTo(ctx context.Context, end int64) error {
	f := &l.flusher
	for l.Flushed() < end {
		if err := l.Failure(); err != nil {
			return err
		}
		f.mu.Lock()
		if !f.running {
			l.leadFlush(ctx, end)
			continue
		}
		if f.done == nil {
			f.done = make(chan struct{})
		}
		done := f.done
		f.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// FlushNow is FlushTo without the flush window, for callers that hold a lock: others would wait for the timer too.
func (l *Log) FlushNow(end int64) error {
	if l.Flushed() >= end {
		return nil
	}
	l.flusher.urgent.Add(1)
	defer l.flusher.urgent.Add(-1)
	l.flusher.hurry.Notify()
	return l.FlushTo(context.Background(), end)
}

// awaitWindow lets further messages join a flush, until the window or ctx ends or FlushNow is called.
func (l *Log) awaitWindow(ctx context.Context) {
	timer := time.NewTimer(l.o.FlushWindow)
	defer timer.Stop()
	for l.flusher.urgent.Load() == 0 {
		select {
		case <-l.flusher.hurry:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// leadFlush runs one flush, unless end is flushed by now. It is called with flusher.mu held and releases it.
func (l *Log) leadFlush(ctx context.Context, end int64) {
	f := &l.flusher
	if l.Flushed() >= end || l.Failure() != nil {
		f.mu.Unlock()
		return
	}
	f.running = true
	shared := f.shared
	f.mu.Unlock()

	if shared {
		// The callers that the last flush woke respond first, and runnable appends join this one.
		// Otherwise they would wait behind the system call, which keeps this goroutine's processor.
		runtime.Gosched()
	}
	if l.o.FlushWindow > 0 && !l.o.AsyncFlush {
		l.awaitWindow(ctx)
	}
	l.stall.flushing.Store(l.stall.now())
	if err := l.syncSegments(); err != nil {
		l.breakDown(err)
	}
	l.stall.flushing.Store(0)

	f.mu.Lock()
	done := f.done
	f.running, f.shared, f.done = false, done != nil, nil
	f.mu.Unlock()
	if done != nil {
		close(done)
	}
}

// syncSegments syncs everything written and advances Flushed. It syncs the segments in order, so
// the durable bytes are always a prefix of the log.
func (l *Log) syncSegments() error {
	f, end := &l.flusher, l.End()
	for {
		seg := f.oldest
		err := rewriteRange(seg, max(f.rewrite.From, seg.Base()), min(f.rewrite.To, seg.End()))
		if err == nil {
			err = seg.Sync()
		}
		if err != nil {
			return fmt.Errorf("flush %s: %w", segment.FileName(seg.Base()), err)
		}
		next := l.segments.Find(seg.End())
		if next == nil || seg.End() > end {
			break
		}
		if err := seg.Seal(); err != nil {
			l.logger.Warn("cannot close a full segment", "segment", segment.FileName(seg.Base()), "err", err)
		}
		f.oldest = next
	}
	if err := l.verifier.verifyFlush(); err != nil {
		return err
	}
	f.rewrite = record.Span{}
	f.count.Add(1)
	l.flushed.Store(end)
	l.checkpoint.MarkFlushed(end)
	l.committedSignal.Notify()
	return nil
}

// rewriteRange writes the log bytes [from, to) of a segment again, so that the next sync must store them.
func rewriteRange(seg *segment.Segment, from, to int64) error {
	if from >= to {
		return nil
	}
	return withData(seg, func(data []byte) error {
		buf := make([]byte, 256<<10)
		for to = recordsEnd(seg, from, to); from < to; {
			n := copy(buf, data[from-seg.Base():to-seg.Base()])
			if _, err := seg.WriteAt(buf[:n], from); err != nil {
				return err
			}
			from += int64(n)
		}
		return nil
	})
}

// breakDown stops appends permanently. After a failed sync the kernel may have dropped the pages,
// so a later successful sync would prove nothing.
func (l *Log) breakDown(err error) {
	err = fmt.Errorf("%w: %w", ErrBroken, err)
	if l.gate.swap(rankBroken, err) == nil {
		l.fail(err)
		l.logger.Error("the log is broken; no more messages are accepted", "durable", l.Flushed(), "err", err)
	}
}

// fail records the first permanent error and wakes all waiters.
func (l *Log) fail(err error) {
	l.failure.CompareAndSwap(nil, &err)
	l.end.wake()
	l.confirmed.wake()
}

// Failure returns an error that wraps ErrBroken or ErrClosed once the log cannot flush any more.
func (l *Log) Failure() error {
	if p := l.failure.Load(); p != nil {
		return *p
	}
	return nil
}

// notifyAppended wakes the goroutine that acts next on new records.
func (l *Log) notifyAppended() {
	if l.o.AsyncFlush {
		l.committedSignal.Notify()
	} else {
		l.flusher.appended.Notify()
	}
}

// RunFlush flushes the records that nobody waits for, until ctx ends.
func (l *Log) RunFlush(ctx context.Context) {
	delay := lazyFlushDelay
	if l.o.AsyncFlush {
		delay = l.o.FlushInterval
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	for {
		if !l.o.AsyncFlush {
			if !l.flusher.appended.Wait(ctx) {
				return
			}
			timer.Reset(delay)
		} else if end := l.End(); l.Flushed() >= end {
			if l.WaitAppended(ctx, end) != nil {
				return
			}
			timer.Reset(delay)
		}
		select {
		case <-timer.C:
			timer.Reset(delay)
		case <-ctx.Done():
			return
		}
		_ = l.Flush(ctx) // breakDown reports a failure
	}
}
