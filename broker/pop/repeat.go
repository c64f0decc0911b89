package pop

import (
	"cmp"
	"slices"
	"time"

	"github.com/sluicemq/sluice/spool"
)

// A batch is the unacknowledged messages that an earlier pop took from one queue.
type batch struct {
	place
	start, popTime int64
	offsets        []int64
	order          *order // nil unless ordered
}

// attemptName returns what identifies a pop and its repeats, or "" if it has no attempt id.
func (w *want) attemptName() string {
	if len(w.attempt) == 0 {
		return ""
	}
	return w.group + " " + w.topic + " " + string(w.attempt)
}

// repeat takes the unacknowledged messages of the pop with the same attempt id again, because its response may have
// been lost. They keep their handles and their delivery counts, and their invisible time starts again.
func (t *taker) repeat() {
	var batches []batch
	if t.want.ordered {
		batches = t.repeatOrders()
	} else {
		batches = t.repeatChecks()
	}
	for _, b := range batches {
		k := t.slot(b.place, b.start)
		k.order = b.order
		span := b.offsets[len(b.offsets)-1] - b.offsets[0] + 1
		t.read(k, t.Spool.Queue(b.topic, b.queue), b.offsets[0], spool.Limit{Messages: int(min(span, maxMessages)), Bytes: maxBytes})
		k.omit(func(offset int64) bool { return !slices.Contains(b.offsets, offset) })
		for _, offset := range b.offsets {
			if !slices.Contains(k.offsets, offset) {
				t.returnUnread(&b, offset)
			}
		}
		if len(k.offsets) == 0 {
			k.records.Release()
			continue
		}
		t.keepSlot(k)
		t.invisible += max(t.popTime-b.popTime, 0) // clients count it from the pop time
		t.popTime = b.popTime
	}
}

// returnUnread makes a message visible that a repeat cannot deliver. Else its lease would hide it for hours.
func (t *taker) returnUnread(b *batch, offset int64) {
	if b.order != nil {
		t.changeOrdered(b.place, b.popTime, offset, 0, false)
	} else {
		_, _, _ = t.inflight.change(b.place, b.start, b.popTime, offset, t.popTime, 0, false) // it fails only in a full table
	}
}

func (t *taker) repeatChecks() (batches []batch) {
	t.inflight.mu.Lock()
	defer t.inflight.mu.Unlock()
	for _, c := range t.inflight.attempts[t.attempt] {
		if c.at == notInAgenda || !t.want.covers(c.lane.place) {
			continue
		}
		c.repeated = true
		if c.lease != nil { // the new response ends any doubt
			c.lease = cmp.Or(t.leases.grant(t.want.lease, t.want.from), c.lease)
		}
		t.inflight.moveLocked(c, t.inflight.now()+time.Duration(t.want.invisible)*time.Millisecond)
		t.inflight.touchLocked(c)
		batches = append(batches, batch{place: c.lane.place, start: c.start, popTime: c.popped, offsets: c.unacknowledged()})
	}
	return batches
}

func (t *taker) repeatOrders() (batches []batch) {
	for _, p := range t.orders.ofAttempt(t.want) {
		l := t.lock(p)
		committed, _ := t.Offsets.Query(p.topic, p.group, p.queue)
		if o := t.orderAt(p, committed); o.repeatedBy(t.want.attempt) {
			o = o.repeat(t.clock.now(), t.want.invisible, t.leases.grant(t.want.lease, t.want.from))
			t.orders.set(p, o)
			batches = append(batches, batch{p, committed, o.PopTime, o.unacknowledged(), o})
		}
		t.unlock(l)
	}
	return batches
}

// covers reports whether w reads a queue of its topic or its retry topics.
func (w *want) covers(p place) bool { return w.queue < 0 || w.queue == p.queue || p.topic != w.topic }

// canRepeat reports whether an unordered pop with w's attempt id has unacknowledged messages.
func (t *inflight) canRepeat(w *want) bool {
	if len(w.attempt) == 0 {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.attempts[w.attemptName()]) > 0
}

// supersede ends the wait of an earlier request with the same attempt id. Its client has given it up, perhaps on a
// connection that still seems open, and would never see the messages that it took.
func (s *Service) supersede(w *want) {
	if earlier := s.parking.takeAttempt(w); earlier != nil {
		earlier.superseded = true
		s.resume(earlier)
	}
}
