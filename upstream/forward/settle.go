package forward

import (
	"cmp"
	"time"
)

// settle records the outcomes of a request in the locked state. It returns the number of messages that are
// accepted, and the error of the next one.
func (t *Transfer) settle(r *request) (accepted int, err error) {
	st, response := t.State, r.Settle()
	t.trackSkipped(r)
	t.trackSent(r, &response)
	prefix := t.Accepted(r.slots)
	stored, rest := r.slots[:prefix], r.slots[prefix:]
	t.recordStored(r, prefix)
	if len(stored) > 0 {
		t.accept(stored)
		t.result.InCursor = r.caps.Dedup == DedupCursor
		if t.result.InCursor {
			st.Landed = stored[len(stored)-1].Offset + 1
		}
		if response.Unconfirmed { // sending them again would only add duplicates
			st.ledger.Report(st.Source, stored[0].Offset, stored[len(stored)-1].Offset+1, CauseNotDurable)
			t.result.Unconfirmed = true
		}
	}
	for i := range rest {
		if s := &rest[i]; !s.Stored() && !t.Probe && (i > 0 || st.failed) {
			s.Err = t.judgeFollower(s)
		}
	}
	if r.caps.Dedup != DedupCursor && st.memory != nil { // nil if the source has been handed over meanwhile
		st.checkOrder(stored, r, response.KeyOrder)
		st.remember(stored, rest, r.caps)
		if r.caps.Dedup == DedupID && len(stored) > 0 && stored[0].retried && st.Sent > st.Acked { // later messages may be stored before these
			st.keepPublished()
		}
	}
	if len(rest) > t.ahead {
		err = cmp.Or(rest[t.ahead].Err, response.Err)
	}
	return len(stored), err
}

// Accepted returns how many leading slots of a request count as delivered: none after an earlier request of the
// source has failed. The State must be locked.
func (t *Transfer) Accepted(slots []Slot) (n int) {
	for !t.State.failed && n < len(slots) && slots[n].Stored() {
		n++
	}
	return n
}

// accept acknowledges the next messages of the batch.
func (t *Transfer) accept(slots []Slot) {
	last, duplicates := &slots[len(slots)-1], 0
	t.State.acknowledgeTo(last.Offset+1, last.fingerprint)
	t.State.fenced = 0
	t.core.audit.acknowledged.Store(new(time.Now()))
	t.core.noteServed(t.State.ledger)
	t.core.closed.Store(false)
	if !t.Source.Spooled() {
		t.core.replays.Add(1)
	}
	t.noteDelivered(slots[0].Offset, last.Offset)
	for i := range slots {
		if slots[i].Status == Duplicate {
			duplicates++
		}
	}
	t.core.stored.Add(uint64(len(slots)))
	t.core.duplicates.Add(uint64(duplicates))
	t.result.Accepted += len(slots)
}

// trackSent moves Sent past the messages that may be stored.
func (t *Transfer) trackSent(r *request, response *Response) {
	st := t.State
	again, end := 0, st.Sent
	for i := range r.slots {
		s := &r.slots[i]
		if s.Status != Unsent && s.Offset < st.Sent && s.inDoubt() {
			again++
		}
		if s.Status == Unknown || s.Stored() {
			end = s.Offset + 1
		}
	}
	t.core.resent.Add(uint64(again))
	if r.caps.Dedup == DedupID {
		t.checkDoubt(r, response)
	}
	st.Sent = max(st.Sent, end)
	if r.caps.Dedup == DedupID && st.LostTo > 0 { // Resend will lower Sent
		st.keepPublished()
	}
}
