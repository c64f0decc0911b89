package lanes

import (
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A permit fits the window, the rate and the budget, but its batch has at least one whole message. A message that exceeds its permit
// therefore goes alone, and is admitted by its own size: by the budget (budget.go), the rate (debts.go) and the
// connections for large messages (large.go). Until then it is held, and its entry rests.

// maxHoldPoll bounds the time between two looks at a hold. Such a look reads no message.
const maxHoldPoll = 10 * time.Second

// A hold describes the first message of a track, which has not been admitted. It is guarded by the scheduler's lock.
type hold struct {
	class
	track  int
	offset int64
	live   bool
	bytes  int64 // on the wire
	since  time.Time
	until  time.Time // when it is read again, as after a reload; it may have another size or fate then
	unpaid bool      // the budget was the cause at the last look
}

// admit reports whether the last message of b may be sent, and otherwise takes it out. first means that no message of the
// batch precedes it. It leaves t.refusal set if that message is held.
func (t *transmission) admit(b *buffer, first bool, c forward.Compression) (ok bool) {
	m := &b.out[len(b.out)-1]
	switch bytes := len(m.Body) + len(m.Properties); {
	case bytes <= forward.ProbeBytes, b.bytes <= t.granted, t.looksAhead && first:
		return true
	case t.looksAhead: // a candidate for the probe
		t.locked(func(s *scheduler) { ok = s.billed(int64(bytes)) <= s.allowanceLocked().of(t.flow.priority, t.live) })
	case first:
		wire := t.wireSize(m, c)
		ok, t.shrinks = t.admitAlone(wire), wire < int64(bytes)
	}
	if !ok {
		b.dropLast()
	}
	return ok
}

// wireSize returns the bytes that m will take. It asks the sender, which may compress m for that, only if the result matters.
func (t *transmission) wireSize(m *message.Message, c forward.Compression) int64 {
	bytes, matters := int64(len(m.Body)+len(m.Properties)), t.budget > 0
	t.locked(func(s *scheduler) { matters = matters || s.isLargeLocked(bytes) || s.exceedsRate(bytes) })
	if !matters || t.sender.BodyBytes == nil {
		return bytes
	}
	return int64(t.sender.BodyBytes(m, c) + len(m.Properties))
}

// admitAlone charges the permit for a single message of the given bytes on the wire, or holds that.
func (t *transmission) admitAlone(bytes int64) (ok bool) {
	t.locked(func(s *scheduler) {
		// What the permit has taken so far must not count against its own message.
		e, now, read := t.entry, time.Now(), t.bytes
		t.resizeLocked(0)
		t.chargeLocked(0)
		h := &hold{
			class: t.flow.class, track: t.track, offset: t.from, live: t.live, bytes: bytes, since: now,
			until: now.Add(min(s.allowanceLocked().again, time.Hour)),
		}
		apart, wait := e.goesApartLocked(bytes), e.delayLocked(h, now)
		switch {
		case t.previous != nil && (apart || wait > 0): // it returns as the first unsettled message
			return
		case wait > 0:
			e.hold, t.refusal = h, e.refusalLocked(h)
			return
		}
		e.hold, ok = nil, true
		if t.owes = s.exceedsRate(bytes); t.owes {
			s.debts.open(t.flow.priority, s.rate)
		}
		if apart {
			t.goApartLocked()
		}
		t.resizeLocked(read)
		if t.owes || s.isLargeLocked(bytes) {
			t.prepayLocked(bytes)
		} else {
			t.chargeLocked(bytes)
		}
	})
	return ok
}

// delayLocked returns how long a held message must wait at most before the next look, or 0 if it may go.
func (e *entry) delayLocked(h *hold, now time.Time) (wait time.Duration) {
	s := e.scheduler
	a := s.allowanceLocked()
	if h.unpaid = s.billed(h.bytes) > a.of(h.priority, h.live); h.unpaid {
		wait = a.again
	} else if e.goesApartLocked(h.bytes) && !s.large.admits(e, h.priority, now) {
		wait = wake.Forever
	} else if s.exceedsRate(h.bytes) {
		wait = s.debts.wait(now, h.priority)
	}
	// Estimates of other batches may be refunded at any time, and the message may expire.
	return min(wait, max(now.Sub(h.since), pollPause), maxHoldPoll)
}

// heldForLocked returns how long the entry must rest for its hold. It drops one that is out of date.
func (e *entry) heldForLocked(d demand, now time.Time) time.Duration {
	h := e.hold
	if h == nil {
		return 0
	}
	if d.fronts[h.track] != h.offset || d.class != h.class || !now.Before(h.until) {
		e.hold = nil
		return 0
	}
	return e.delayLocked(h, now)
}
