package streams

import (
	"context"
	"math"
	"slices"
	"time"
)

// futilePart: streams that hold less than this part of what the store lacks would give it up in vain.
const futilePart = 8

// expendable returns the bytes that streams hold which drop their oldest, and those of them that have
// the lowest priority.
func (t *Table) expendable() (bytes int64, first func(*Stream) bool) {
	drops := map[*Stream]bool{}
	for _, s := range t.layout.Load().streams {
		drops[s] = s.Policy().WhenFull == DropOldest && t.agreed(s).sheds
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	lowest := math.MaxInt
	for _, a := range t.list {
		if p := a.stream.Policy(); drops[a.stream] && a.first != unplaced {
			bytes, lowest = bytes+a.held.bytes, min(lowest, p.Priority)
		}
	}
	return bytes, func(s *Stream) bool { return drops[s] && s.Policy().Priority == lowest }
}

// makeRoom is for a send that found the store full at a time, and says whether to try again. The
// send may be of any stream: else those that drop their oldest would keep the store full for all others.
func (t *Table) makeRoom(ctx context.Context, began time.Time) bool {
	drops := func(s *Stream) bool { return s.Policy().WhenFull == DropOldest }
	if time.Since(began) >= defaultWait || !slices.ContainsFunc(t.layout.Load().streams, drops) && !t.hasSheddable() {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, began.Add(defaultWait))
	defer cancel()
	// The pauses grow: the lack may be one that the spool cannot see, such as a quota.
	return t.await(ctx, nil, min(time.Since(began)+time.Millisecond, storePause)) && t.shed(ctx, futilePart)
}

// shedAhead makes room before a send has to wait for it, where that is sure to help.
func (t *Table) shedAhead(ctx context.Context) {
	if lack := t.spool.Shortage(); lack > 0 {
		if bytes, _ := t.expendable(); bytes >= lack || t.hasSheddable() {
			t.shed(ctx, 1)
		}
	}
}

// shed gives up what the store lacks if at least a part of that can be, and says whether there is
// hope for room. Retention comes before, so that nothing is given up twice for one lack.
func (t *Table) shed(ctx context.Context, part int64) bool {
	select {
	case t.shedding <- struct{}{}:
		defer func() { <-t.shedding }()
	case <-ctx.Done():
		return false
	}
	if t.spool.Retain(ctx) != nil {
		return false
	}
	lack := t.spool.Shortage()
	if lack == 0 { // there is room, or the spool is making it
		return true
	}
	if t.giveUpFor(lack, part) {
		return t.spool.Retain(ctx) == nil
	}
	return t.spool.Writable() == nil
}

func (t *Table) giveUpFor(lack, part int64) bool {
	t.work.Lock()
	defer t.work.Unlock()
	if t.shedSuspended() {
		return true
	}
	_ = t.takeStock() // the keeper reports it
	bytes, first := t.expendable()
	if bytes < lack/part {
		return false
	}
	c, _ := t.oldest( // what can be read of the queues will do
		first, func(_ int64, sofar amount) bool { return sofar.bytes < lack })
	return len(c) > 0 && t.giveUp(c, StoreFull) == nil
}
