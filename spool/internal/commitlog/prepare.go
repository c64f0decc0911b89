package commitlog

import (
	"context"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/spool/segment"
)

// Segments are filled with zeros ahead of the appends, bypassing the page cache, so that a flush has
// no metadata to journal. This writes every block twice. It pays only under synchronous flush and
// while flushes are small; under a bulk load it would cost a third of the throughput.
const (
	fillWindow     = 16 << 20 // bytes filled ahead of the appends
	maxFillRate    = 16 << 20 // bytes appended per second above which filling stops,
	maxFilledFlush = 64 << 10 // unless the average flush has at most this many bytes
	rateInterval   = 100 * time.Millisecond
	prepareBackoff = time.Second
)

// An appendRate measures how fast the log, or its count of flushes, grows. One goroutine uses it.
type appendRate struct {
	at   time.Time
	end  int64
	last float64 // bytes per second in the last interval
}

// measure returns the rate of a log that ends at end now.
func (r *appendRate) measure(now time.Time, end int64) float64 {
	if elapsed := now.Sub(r.at); elapsed >= rateInterval {
		r.last = float64(end-r.end) / elapsed.Seconds()
		r.at, r.end = now, end
	}
	return r.last
}

// fillingPays reports whether cheaper flushes outweigh the second write. Both arguments are per second.
func fillingPays(bytes, flushes float64) bool {
	return bytes <= max(maxFillRate, flushes*maxFilledFlush)
}

// NotifyPreparer makes RunPrepare check at once whether the next segment can be prepared.
func (l *Log) NotifyPreparer() { l.prepareSignal.Notify() }

// RunPrepare prepares the next segment and fills blocks ahead of the appends, until ctx ends.
func (l *Log) RunPrepare(ctx context.Context) {
	rate := appendRate{at: time.Now(), end: l.End()}
	flushRate := appendRate{at: rate.at, end: l.flusher.count.Load()}
	for failing := false; ctx.Err() == nil; {
		now, end := time.Now(), l.End()
		pays := fillingPays(rate.measure(now, end), flushRate.measure(now, l.flusher.count.Load()))
		filled, err := false, l.PrepareNext()
		if err == nil && pays {
			filled, err = l.FillStep()
		}
		if err != nil {
			if !failing {
				l.logger.Warn("cannot prepare space ahead of the log; retrying", "err", err)
			}
			wake.Sleep(ctx, prepareBackoff)
		}
		if failing = err != nil; filled {
			continue
		}
		l.awaitPreparation(ctx, rate.last > 0 || end != rate.end, end)
	}
}

// awaitPreparation returns when there may be more to prepare: soon if the log is growing, and otherwise once it has grown beyond end.
func (l *Log) awaitPreparation(ctx context.Context, growing bool, end int64) {
	var appended <-chan struct{}
	var tick <-chan time.Time
	if !growing {
		appended = l.end.changed()
	}
	if growing || l.End() != end {
		tick = wake.Tick(rateInterval)
	}
	select {
	case <-tick:
	case <-appended:
	case <-l.prepareSignal:
	case <-ctx.Done():
	}
}

// PrepareNext prepares the next segment if that is due, and makes its name durable. Otherwise the
// segment's first flush would have to sync the directory while producers wait.
func (l *Log) PrepareNext() error {
	if err := l.space.PrepareSegment(); err != nil {
		return fmt.Errorf("prepare segment: %w", err)
	}
	if next := l.segments.Next(); next != nil {
		return next.Settle()
	}
	return nil
}

// FillStep fills some blocks of the active or the next segment, and reports whether there were any to fill.
func (l *Log) FillStep() (bool, error) {
	if l.o.AsyncFlush || l.leaderEndsEarly.Load() || !l.space.MayFill(false) {
		return false, nil
	}
	seg := l.segments.Last()
	filled, err := seg.FillStep(fillWindow)
	if next := l.segments.Next(); !filled && err == nil && next != nil && l.space.MayFill(true) {
		seg = next
		filled, err = next.FillIdleStep(fillWindow)
	}
	if err != nil {
		err = fmt.Errorf("segment %s: %w", segment.FileName(seg.Base()), err)
	}
	return filled, err
}
