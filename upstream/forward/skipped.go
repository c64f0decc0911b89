package forward

// skipped describes the messages that probes have passed. State.Sent covers the probes, so that a restart reports them, but
// without this record all messages in between would count as possible duplicates.
type skipped struct {
	from     int64          // no message from this offset on has been sent, except for the probes
	probes   map[int64]bool // by offset, those that may be stored
	storedTo int64          // offset after the furthest that is known to be
}

// maxProbes bounds the record. Without it, more messages are reported.
const maxProbes = 4096

func (s *State) skipped() *skipped {
	if s.memory == nil || s.memory.epoch != s.Epoch {
		return nil
	}
	return s.memory.skipped
}

// trackSkipped records the outcomes of a request, before Sent moves past them.
func (t *Transfer) trackSkipped(r *request) {
	st := t.State
	if t.ahead > 0 && st.memory != nil && st.memory.skipped == nil {
		st.memory.skipped = &skipped{from: r.resentTo, probes: map[int64]bool{}}
	}
	k := st.skipped()
	if k == nil {
		return
	}
	for i := range r.slots {
		switch slot := &r.slots[i]; {
		case slot.Remembered, slot.Status != Unknown && !slot.Stored():
		case t.ahead == 0:
			k.from = max(k.from, slot.Offset+1)
		case slot.Stored():
			k.probes[slot.Offset], k.storedTo = true, max(k.storedTo, slot.Offset+1)
			if slot.Offset == t.Borrowed {
				st.ledger.Report(st.Source, slot.Offset, slot.Offset+1, CauseUnanswered)
			}
		case slot.Divided && slot.FirstCopy && slot.Offset != t.Borrowed:
		case !k.probes[slot.Offset]: // it will be sent again, though perhaps on another track
			k.probes[slot.Offset] = true
			st.ledger.Report(st.Source, slot.Offset, slot.Offset+1, CauseUnanswered)
		}
	}
	if len(k.probes) > maxProbes {
		st.memory.skipped = nil
	}
}

// correct tells a slot that is about to be sent what the probes mean for it. k may be nil.
func (k *skipped) correct(slot *Slot) {
	if k == nil {
		return
	}
	slot.overtaken = slot.Offset < k.storedTo
	if slot.Offset >= k.from && !k.probes[slot.Offset] {
		slot.retried, slot.FirstCopy = false, true
	}
}

// unreportedTo returns the offset before which messages may be stored twice if they are sent again for a cause. Probes with an
// unknown outcome have been reported, and stored ones go again only to another receiver.
func (s *State) unreportedTo(cause Cause) int64 {
	switch k := s.skipped(); {
	case k == nil && (cause == CauseRerouted || cause == CauseFailover): // a late request may still reach the old receiver
		return max(s.Sent, s.LateTo)
	case k == nil:
		return s.Sent
	case cause == CauseUnanswered:
		return min(k.from, s.Sent)
	default:
		return max(k.from, k.storedTo)
	}
}
