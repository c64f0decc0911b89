package spool

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

const (
	retainInterval = time.Second
	// holderPause is for a Holder that still looks for what it needs.
	holderPause = 10 * time.Millisecond
	// holderPatience is how long somebody waits for that: a Holder may have no room for it.
	holderPatience = 3 * time.Second
)

func (s *Spool) nudgeRetain() { nudge(s.retainWake) }

// runRetain deletes what is old or too much, keeps an eye on the disk, and
// opens the gate again when there is room.
func (s *Spool) runRetain(ctx context.Context) error {
	t := time.NewTicker(retainInterval)
	defer t.Stop()
	for {
		s.retain(ctx)
		select {
		case <-t.C:
		case <-s.retainWake:
		case done := <-s.retainNow:
			s.floorsAt = time.Time{}
			began := time.Now()
			for s.retain(ctx); s.awaited && time.Since(began) < holderPatience && pause(ctx, holderPause); {
				s.retain(ctx)
			}
			close(done)
		case <-ctx.Done():
			return nil
		}
	}
}

// Retain deletes what may go now and returns when that is done, for those who do not
// want to wait a second. It must not be called unless the spool runs.
func (s *Spool) Retain(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case s.retainNow <- done:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Retention says when messages may go although there is room for more.
type Retention struct {
	MaxAge  time.Duration // see Options.MaxAge
	MaxUsed int           // see Options.MaxUsed
}

// Retention returns what counts now.
func (s *Spool) Retention() Retention { return *s.retention.Load() }

// SetRetention changes it, from the next round of retention on. Options.MaxAge still
// bounds how far the clock is believed that the spool was opened with.
func (s *Spool) SetRetention(r Retention) error {
	if r.MaxAge <= 0 || r.MaxUsed < 0 || r.MaxUsed > 100 {
		return fmt.Errorf("spool: keep messages for %v and use %d %% of the disk: want more than 0, and 0 to 100", r.MaxAge, r.MaxUsed)
	}
	s.retention.Store(&r)
	s.nudgeRetain()
	return nil
}

// retain is one round of retention.
func (s *Spool) retain(ctx context.Context) {
	s.probeFault()
	s.retireExpired()
	s.reclaim(ctx)
	s.probeDisk()
	s.raiseFloors()
	if err := s.seq.Reap(); err != nil {
		s.log.Error("delete retired log file", "err", err)
	}
	s.probeLimit()
	s.correctMins()
	s.noNext.Store(false)
	s.nudgePrepare()
}

// retireExpired lets segments go whose newest message is older than MaxAge.
func (s *Spool) retireExpired() {
	s.retireMu.Lock()
	defer s.retireMu.Unlock()
	s.awaited = false
	expired := s.expired()
	if len(expired) == 0 {
		return
	}
	s.awaited = s.askHolders(expired[len(expired)-1]) != nil // for all of them at once
	for range expired {
		if s.retireOldest() != nil {
			return
		}
	}
}

// expired are the segments at the log's beginning that are too old.
func (s *Spool) expired() []*segment.Segment {
	now, maxAge := s.clock.now(s.o.Now()), s.Retention().MaxAge.Milliseconds()
	segs := s.seq.Segments()
	if len(segs) < 2 {
		return nil
	}
	n := 0 // segments before this one may go
	for i, seg := range segs[1:] {
		// A message of a later segment is newer than all before it, unless the clock went
		// back. A segment that recovery had to blank has none.
		if newest := firstStoreTime(seg); newest > now-maxAge || s.youngBeforeClockStep(segs[i], now, maxAge) {
			break
		} else if newest != 0 {
			n = i + 1
		}
	}
	return segs[:n]
}

// retireOldest takes the oldest segment out of the log, or returns ErrFull and
// why it has to stay. Called with retireMu held.
func (s *Spool) retireOldest() error {
	seg, err := s.settleOldest()
	if err != nil {
		return err
	}
	if s.o.KeepUnread {
		if why := s.heldBy(seg); why != "" {
			return s.fullError(why)
		}
	}
	if err := s.releaseByHolders(seg); err != nil {
		return err
	}
	return s.retire(seg)
}

// settleOldest returns the oldest segment once the queues durably have its offsets: they must
// remember them, also after a power cut.
func (s *Spool) settleOldest() (*segment.Segment, error) {
	segs := s.seq.Segments()
	if len(segs) < 2 {
		why := "only the segment being written to is left"
		if s.held.Bytes() > 0 {
			why = cmp.Or(s.cursorWithin(0, s.seq.Base()), why)
		}
		return nil, s.fullError(why)
	}
	seg := segs[0]
	if seg.End() > s.checked.Load() {
		if err := s.catchUp(); err != nil {
			return nil, s.fullError("the oldest segment cannot be flushed and dispatched: " + err.Error())
		}
		if seg.End() > s.checked.Load() {
			return nil, s.fullError("the oldest segment is not flushed and dispatched yet")
		}
	}
	return seg, nil
}

// releaseByHolders returns nil once no Holder needs a segment, and what they have stored anew
// is on disk.
func (s *Spool) releaseByHolders(seg *segment.Segment) error {
	if err := s.askHolders(seg); err != nil {
		return s.fullError(err.Error())
	}
	if err := s.flushTo(context.Background(), s.anew.Load()); err != nil {
		return s.fullError("what takes the place of its messages cannot be flushed: " + err.Error())
	}
	return nil
}

// retire takes seg, the oldest segment, out of the log.
func (s *Spool) retire(seg *segment.Segment) error {
	if s.wholeFrom() < seg.End() && len(s.held.Files()) > 0 {
		// First: afterwards a new cursor could hold what is gone, between records that are held.
		if err := s.raiseMins(seg.End()); err != nil {
			s.log.Error("correct minimum offsets", "err", err)
		}
		delete(s.reclaimer.tally.bytes, seg.Base())
	}
	if err := s.seq.RetireFirst(); err != nil {
		s.log.Error("delete segment", "segment", segment.FileName(seg.Base()), "err", err)
		return err
	}
	delete(s.lastStoreTimes, seg.Base())
	s.counters.retired.Add(1)
	nudge(s.keys.wake)
	s.nudgeRetain()
	s.log.Info("segment deleted", "segment", segment.FileName(seg.Base()), "log begins at", seg.End())
	return nil
}

// catchUp flushes and dispatches all that is appended, durably.
func (s *Spool) catchUp() error {
	if err := s.flushTo(context.Background(), s.written.Load()); err != nil {
		return err
	}
	if err := s.dispatchAll(); err != nil {
		return err
	}
	return s.saveCheckpoint()
}

func (s *Spool) fullError(why string) error {
	return fmt.Errorf("%w: limit of %d bytes reached for %s (%d used) and %s", ErrFull,
		s.o.MaxBytes, s.path("commitlog"), s.bytes(), why)
}

// bytes is what counts towards MaxBytes.
func (s *Spool) bytes() int64 { return int64(s.seq.Files())*s.o.SegmentBytes + s.held.Bytes() }

// heldBy names a cursor that holds a message of the log up to the end of seg of which there
// is no copy; "" when there is none.
func (s *Spool) heldBy(seg *segment.Segment) string { return s.cursorWithin(s.wholeFrom(), seg.End()) }

// cursorWithin names a cursor that holds a message with a log offset in [from, to).
func (s *Spool) cursorWithin(from, to int64) string {
	for _, c := range s.cursors.holding() {
		at, q := c.holdsFrom(), c.queue
		first, err := s.firstFrom(q, max(at, q.Min()), from)
		if err == nil && first >= q.Max() {
			continue
		}
		if u, unitErr := s.unitAt(q, first); err != nil || unitErr != nil || from <= u.phys && u.phys < to {
			return fmt.Sprintf("cursor %q on %s queue %d is at offset %d of %d", c.name, q.Topic(), q.id, at, q.Max())
		}
	}
	return ""
}

// correctMins raises the queues' minimum offsets to what the store still has,
// and removes queue files that are wholly below.
func (s *Spool) correctMins() {
	if s.o.KeepUnread { // they say what is copied
		s.retireMu.Lock()
		defer s.retireMu.Unlock()
	}
	base := s.seq.Base()
	if s.minsFor.Load() == base {
		return
	}
	err := s.raiseMins(s.wholeFrom())
	s.forgetTombstones()
	if err != nil {
		s.log.Error("correct minimum offsets", "err", err)
		return
	}
	s.minsFor.Store(base)
}

// raiseMins makes every queue begin at a log offset, or earlier at its least cursor where
// records are held. It returns the first error.
func (s *Spool) raiseMins(whole int64) (first error) {
	var floors map[*Queue]int64
	if s.begin() < whole {
		floors = s.heldFloors()
	}
	for _, q := range s.table.all() {
		if q.min.Load() == q.max.Load() {
			continue
		}
		if err := s.correctQueue(q, whole, floors); err != nil && first == nil {
			first = fmt.Errorf("%s queue %d: %w", q.Topic(), q.id, err)
		}
	}
	s.cursors.skip(s)
	return first
}

// correctQueue does it for one queue, unless the topic is being deleted.
func (s *Spool) correctQueue(q *Queue, whole int64, floors map[*Queue]int64) error {
	deletions := q.topic.deletions.Load()
	was := q.min.Load()
	to, err := s.firstFrom(q, was, whole)
	if floor, ok := floors[q]; ok {
		to = min(to, max(floor, was))
	}
	if err != nil || to == was {
		return err
	}
	s.reclaimer.tally.release(s, q, to)
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	if q.topic.deletions.Load() != deletions {
		return nil
	}
	s.dispatch.mins += to - was
	q.min.Store(to)
	return s.units().release(q, was)
}

// skip moves cursors that retention has overtaken, which it does only where
// cursors do not hold it back.
func (set *cursorSet) skip(s *Spool) {
	set.mu.Lock()
	defer set.mu.Unlock()
	for _, c := range set.all {
		q := c.queue
		if at, to := c.offset.Load(), q.min.Load(); at < to {
			s.counters.lost.Add(to - at)
			s.log.Error("messages deleted before a cursor read them", "cursor", c.name,
				"topic", q.Topic(), "queue", q.id, "from", at, "to", to)
			c.Advance(to)
		}
	}
}

// forgetTombstones drops those whose messages left the log.
func (s *Spool) forgetTombstones() {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	if err := s.tombs.Forget(s.begin()); err != nil {
		s.log.Error("save deleted topics", "err", err)
	}
}
