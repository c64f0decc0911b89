package forward

import "cmp"

// maxRemembered bounds the outcomes that a ledger remembers for retries. Without them, a retry relies on the
// receiver's de-duplication, or is reported.
const maxRemembered = 1 << 16

// memory is what a source keeps between attempts at a receiver without cursors, which can store messages after one
// that has failed. A retry then sends no message whose outcome is known. The source's State guards it.
type memory struct {
	epoch      string
	generation uint64
	outcomes   map[int64]Slot // by offset
	end        int64          // offset after the last of them
	order      orderCheck
	skipped    *skipped // nil unless a probe is ahead
}

// recall completes the slots of a request with what earlier attempts have established.
func (s *State) recall(slots []Slot, generation uint64, resentTo int64) {
	if s.memory == nil || s.memory.epoch != s.Epoch {
		s.dropMemory()
		s.memory = &memory{epoch: s.Epoch}
	}
	if s.memory.generation != generation {
		s.forgetOutcomes()
		s.memory.generation = generation
	}
	if r := s.search; r != nil && r.rejectedTo <= slots[0].Offset { // the caller has taken it
		s.forgetOutcome(r.rejectedTo - 1)
	}
	for i := range slots {
		slot := &slots[i]
		slot.retried, slot.FirstCopy = slot.Offset < resentTo, slot.Offset >= resentTo
		slot.Remembered = false
		s.memory.skipped.correct(slot)
		switch known, ok := s.memory.outcomes[slot.Offset]; {
		case !ok || known.fingerprint != slot.fingerprint:
		case known.Stored() || Rejection(known.Err) != nil:
			*slot = known
			slot.Remembered = true
		default:
			slot.FirstCopy = known.FirstCopy
		}
	}
}

// remember keeps the outcomes of the messages after the accepted ones. A refusal matters only if a later message
// may be stored, or if it is the message's own.
func (s *State) remember(accepted, rest []Slot, caps Caps) {
	for i := 0; i < len(accepted) && len(s.memory.outcomes) > 0; i++ {
		s.forgetOutcome(accepted[i].Offset)
	}
	for i, slot := range rest {
		switch {
		case i == 0 && !s.failed && Rejection(slot.Err) != nil && !isLeftover(slot.Err): // it is now the caller's
			s.forgetOutcome(slot.Offset)
		case slot.Status == Unknown && caps.Rounds && Rejection(slot.Err) != nil: // a part of it may be stored
			slot.FirstCopy = false
			s.rememberOutcome(slot)
		case slot.Status == Unknown:
			s.forgetOutcome(slot.Offset)
		case slot.Status != Unsent && s.memory.generation == caps.Generation && (caps.Pipelined || slot.Offset < s.Sent || caps.Probes && Rejection(slot.Err) != nil):
			s.rememberOutcome(slot)
		}
	}
}

func (s *State) rememberOutcome(slot Slot) {
	m := s.memory
	if _, known := m.outcomes[slot.Offset]; !known {
		probed := s.search != nil && s.search.refused != nil && slot.Stored() // it would be probed again and again
		if s.ledger.remembered.Load() >= maxRemembered && !probed && !isLeftover(slot.Err) {
			return
		}
		s.ledger.remembered.Add(1)
	}
	if m.outcomes == nil {
		m.outcomes = map[int64]Slot{}
	}
	m.outcomes[slot.Offset], m.end = slot, max(m.end, slot.Offset+1)
}

// knownOffsets returns the offsets of the messages that will not be sent again.
func (s *State) knownOffsets() map[int64]bool {
	known := map[int64]bool{}
	for offset, slot := range cmp.Or(s.memory, new(memory)).outcomes {
		known[offset] = slot.Stored() || Rejection(slot.Err) != nil
	}
	return known
}

func (s *State) forgetOutcome(offset int64) {
	if _, known := cmp.Or(s.memory, new(memory)).outcomes[offset]; known {
		delete(s.memory.outcomes, offset)
		s.ledger.remembered.Add(-1)
	}
}

func (s *State) forgetOutcomes() {
	if s.memory != nil {
		s.ledger.remembered.Add(-int64(len(s.memory.outcomes)))
		s.memory.outcomes, s.memory.end = nil, 0
	}
}

// forgetRejections has the messages that are remembered as rejected sent again.
func (s *State) forgetRejections() {
	for offset, slot := range cmp.Or(s.memory, new(memory)).outcomes {
		if !isLeftover(slot.Err) {
			slot.Err = nil
			s.memory.outcomes[offset] = slot
		}
	}
}

func (s *State) dropMemory() {
	s.forgetOutcomes()
	s.memory = nil
}

// trimMemory frees what the source no longer needs, now that it has no batch in flight.
func (s *State) trimMemory() {
	m := s.memory
	if m == nil {
		return
	}
	// After a transient failure that left nothing stored or unknown, the outcomes add nothing to Sent.
	settled := s.Acked >= s.ResentTo()
	if len(m.outcomes) == 0 || s.Acked >= m.end || s.retrying && settled {
		s.forgetOutcomes()
	}
	if settled {
		m.skipped = nil
	}
	if !s.failed && m.outcomes == nil && m.skipped == nil && (!m.order.late || settled) {
		s.memory = nil
	}
}

// Remembered returns the number of outcomes that the ledger keeps for retries.
func (l *Ledger) Remembered() int64 { return l.remembered.Load() }

// checkOrder reports accepted messages that the receiver holds before an earlier one, unless keyOrder allows that.
func (s *State) checkOrder(accepted []Slot, r *request, keyOrder bool) {
	if from, found := s.memory.order.check(accepted, r.caps.Dedup); found && !keyOrder {
		s.memory.order.reportedTo = max(s.Sent, r.resentTo)
		s.ledger.Report(s.Source, from, s.memory.order.reportedTo, CauseReordered)
	}
}

// An orderCheck finds messages that the receiver holds before an earlier message of their source.
type orderCheck struct {
	highest    [2]uint64 // sequence so far, of untracked and tracked messages
	late       bool      // a message was accepted on a retry
	lateFrom   int64     // offset of the first such message
	reportedTo int64
}

// check adds the next stored messages. If one of them is out of order and not yet reported, it returns
// the offset at which the disorder may begin.
func (o *orderCheck) check(slots []Slot, dedup Dedup) (from int64, found bool) {
	for i := range slots {
		s := &slots[i]
		highest := &o.highest[0]
		if s.Tracked {
			highest = &o.highest[1]
		}
		if s.Status == Duplicate && s.FirstCopy { // a producer has sent it twice
			continue
		}
		// Without sequences, a first copy counts as overtaken if a later message was sent before it.
		overtaken := s.overtaken || dedup == DedupNone && s.retried && s.FirstCopy
		if s.retried && !o.late || overtaken {
			o.late, o.lateFrom = true, s.Offset
		}
		if (overtaken || s.Sequence < *highest) && s.Offset >= o.reportedTo && !found {
			from, found = slots[0].Offset, true
			if o.late {
				from = o.lateFrom
			}
			from = max(from, o.reportedTo)
		}
		*highest = max(*highest, s.Sequence)
	}
	return from, found
}
