package commitlog

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/spool/record"
	"github.com/sluicemq/sluice/spool/segment"
)

// lazyFlushDelay is how long records that nobody waits for stay unflushed under synchronous flush.
const lazyFlushDelay = 2 * time.Millisecond

// A Flusher runs the group commit. A caller that needs a flush and finds none running
// flushes everything written so far, for all waiters.
type Flusher struct {
	log    *Log
	count  atomic.Int64 // of successful flushes
	urgent atomic.Int32 // running calls of FlushNow
	hurry  wake.Signal  // ends the flush window

	// lazy fires lazyFlushDelay after FlushSoon, unless a flush begins first. One usually does, and then Run does not wake.
	lazy        *time.Timer
	lazyStarted atomic.Bool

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
	f := &l.Flusher
	for l.Flushed() < end {
		if err := l.Failure(); err != nil {
			return err
		}
		f.mu.Lock()
		if !f.running {
			f.lead(ctx, end)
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
func (f *Flusher) FlushNow(end int64) error {
	if f.log.Flushed() >= end {
		return nil
	}
	f.urgent.Add(1)
	defer f.urgent.Add(-1)
	f.hurry.Notify()
	return f.log.FlushTo(context.Background(), end)
}

// awaitWindow lets further messages join a flush, until the window or ctx ends or FlushNow is called.
func (f *Flusher) awaitWindow(ctx context.Context) {
	timer := time.NewTimer(f.log.o.FlushWindow)
	defer timer.Stop()
	for f.urgent.Load() == 0 {
		select {
		case <-f.hurry:
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// lead runs one flush, unless end is flushed by now. It is called with f.mu held and releases it.
func (f *Flusher) lead(ctx context.Context, end int64) {
	if f.log.Flushed() >= end || f.log.Failure() != nil {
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
	if f.log.o.FlushWindow > 0 && !f.log.o.AsyncFlush {
		f.awaitWindow(ctx)
	}
	f.log.stall.flushing.Store(f.log.stall.now())
	if err := f.syncSegments(); err != nil {
		f.log.breakDown(err)
	}
	f.log.stall.flushing.Store(0)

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
func (f *Flusher) syncSegments() error {
	end := f.takeAppended()
	for {
		seg := f.oldest
		err := rewriteRange(seg, max(f.rewrite.From, seg.Base()), min(f.rewrite.To, seg.End()))
		if err == nil {
			err = seg.Sync()
		}
		if err != nil {
			return fmt.Errorf("flush %s: %w", segment.FileName(seg.Base()), err)
		}
		next := f.log.segments.Find(seg.End())
		if next == nil || seg.End() > end {
			break
		}
		if err := seg.Seal(); err != nil {
			f.log.logger.Warn("cannot close a full segment", "segment", segment.FileName(seg.Base()), "err", err)
		}
		f.oldest = next
	}
	if err := f.log.verifier.verifyFlush(); err != nil {
		return err
	}
	f.rewrite = record.Span{}
	f.count.Add(1)
	f.log.flushed.Store(end)
	f.log.checkpoint.MarkFlushed(end)
	f.log.committedSignal.Notify()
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

// notifyAppended tells the parts that act next on new records.
func (w *writer) notifyAppended() {
	w.notifyWritten()
	w.log.Flusher.FlushSoon(w.log.End())
}

// notifyWritten is notifyAppended without the background flush.
func (w *writer) notifyWritten() {
	w.log.Preparer.noteAppend()
	if w.log.o.AsyncFlush {
		w.log.committedSignal.Notify()
	}
}

// FlushSoon has the records before end flushed in the background, if they are not flushed yet.
func (f *Flusher) FlushSoon(end int64) {
	if !f.log.o.AsyncFlush && f.log.Flushed() < end && f.lazyStarted.CompareAndSwap(false, true) {
		f.lazy.Reset(lazyFlushDelay)
	}
}

// takeAppended stops the lazy timer and returns the offset up to which the caller must flush. Because of the order
// of its steps, any FlushSoon beyond that offset starts the timer again.
func (f *Flusher) takeAppended() int64 {
	f.lazy.Stop()
	f.lazyStarted.Store(false)
	return f.log.End()
}

// Run flushes the records that nobody waits for, until ctx ends.
func (f *Flusher) Run(ctx context.Context) {
	if f.log.o.AsyncFlush {
		f.runPeriodically(ctx)
		return
	}
	for {
		select {
		case <-f.lazy.C:
			_ = f.log.FlushTo(ctx, f.takeAppended()) // breakDown reports a failure
		case <-ctx.Done():
			return
		}
	}
}

// runPeriodically flushes at intervals, and sleeps while the log stands still.
func (f *Flusher) runPeriodically(ctx context.Context) {
	l := f.log
	timer := time.NewTimer(l.o.FlushInterval)
	defer timer.Stop()
	for {
		if end := l.End(); l.Flushed() >= end {
			if l.WaitAppended(ctx, end) != nil {
				return
			}
			timer.Reset(l.o.FlushInterval)
		}
		select {
		case <-timer.C:
			timer.Reset(l.o.FlushInterval)
		case <-ctx.Done():
			return
		}
		_ = l.Flush(ctx) // breakDown reports a failure
	}
}
