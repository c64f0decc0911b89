package commitlog

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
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

// While the log grows slowly, the Preparer wakes only for retention's passes and for each step of growth.
// A step is a fixed part of a segment, and at most maxWakeStep bytes.
const maxWakeStep, wakeStepsPerSegment = 256 << 10, 64

// A Preparer creates the next segment and fills blocks before appends need them.
type Preparer struct {
	log             *Log
	signal          wake.Signal
	wakeAt          atomic.Int64 // the log offset at which an append notifies Run, or 0
	leaderEndsEarly atomic.Bool  // a follower's last full segment was short, so filling the next would be wasted
}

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

// Notify makes Run check at once whether the next segment can be prepared.
func (p *Preparer) Notify() { p.signal.Notify() }

// Run prepares the next segment and fills blocks ahead of the appends, until ctx ends.
func (p *Preparer) Run(ctx context.Context) {
	rate := appendRate{at: time.Now(), end: p.log.End()}
	flushRate := appendRate{at: rate.at, end: p.log.Flusher.count.Load()}
	for failing := false; ctx.Err() == nil; {
		now, end := time.Now(), p.log.End()
		pays := fillingPays(rate.measure(now, end), flushRate.measure(now, p.log.Flusher.count.Load()))
		filled, err := false, p.PrepareNext()
		if err == nil && pays {
			filled, err = p.FillStep()
		}
		if err != nil {
			if !failing {
				p.log.logger.Warn("cannot prepare space ahead of the log; retrying", "err", err)
			}
			wake.Sleep(ctx, prepareBackoff)
		}
		if failing = err != nil; failing || filled {
			continue
		}
		p.await(ctx, max(int64(rate.last*rateInterval.Seconds()), end-rate.end), end)
	}
}

// noteAppend wakes Run if the log has reached wakeAt.
func (p *Preparer) noteAppend() {
	if at := p.wakeAt.Load(); at != 0 && p.log.End() >= at {
		p.Notify()
	}
}

// await returns when there may be more to prepare: soon if the log has grown by a step within a rateInterval,
// and otherwise once it is a step beyond end.
func (p *Preparer) await(ctx context.Context, grown, end int64) {
	var tick <-chan time.Time
	if step := min(p.log.segments.Quota()/wakeStepsPerSegment+1, maxWakeStep); grown >= step {
		tick = wake.Tick(rateInterval)
	} else {
		p.wakeAt.Store(end + step)
		defer p.wakeAt.Store(0)
		p.noteAppend()
	}
	select {
	case <-tick:
	case <-p.signal:
	case <-ctx.Done():
	}
}

// PrepareNext prepares the next segment if that is due, and makes its name durable. Otherwise the
// segment's first flush would have to sync the directory while producers wait.
func (p *Preparer) PrepareNext() error {
	if err := p.log.space.PrepareSegment(); err != nil {
		return fmt.Errorf("prepare segment: %w", err)
	}
	if next := p.log.segments.Next(); next != nil {
		return next.Settle()
	}
	return nil
}

// FillStep fills some blocks of the active or the next segment, and reports whether there were any to fill.
func (p *Preparer) FillStep() (bool, error) {
	if p.log.o.AsyncFlush || p.leaderEndsEarly.Load() || !p.log.space.MayFill(false) {
		return false, nil
	}
	seg := p.log.segments.Last()
	filled, err := seg.FillStep(fillWindow)
	if next := p.log.segments.Next(); !filled && err == nil && next != nil && p.log.space.MayFill(true) {
		seg = next
		filled, err = next.FillIdleStep(fillWindow)
	}
	if err != nil {
		err = fmt.Errorf("segment %s: %w", segment.FileName(seg.Base()), err)
	}
	return filled, err
}
