package forward

import "slices"

// Abandon records that the caller is about to make the first unacknowledged message of a source a dead letter, although
// the receiver has not rejected it. If the receiver may have stored it, Abandon reports that durably and returns true,
// because a replay has another source and would not be recognized. No batch of the source may be in flight.
func (l *Ledger) Abandon(source Source, offset int64) (mayBeStored bool) {
	l.Skip(source, offset)
	l.WithState(source, func(s *State) {
		mayBeStored = s.mayHaveStored(offset)
		if s.memory != nil && isLeftover(s.memory.outcomes[offset].Err) { // it may stand for later messages too
			s.forgetOutcomes()
		}
	})
	reported := slices.ContainsFunc(l.withRanges(Stats{}).Ranges, func(r Range) bool {
		return r.Cause == CauseSkipped && r.Source == source && r.From == offset
	})
	if mayBeStored && !reported {
		l.Report(source, offset, offset+1, CauseSkipped)
	}
	return mayBeStored
}

func (s *State) mayHaveStored(offset int64) bool {
	if s.memory != nil {
		outcome, known := s.memory.outcomes[offset]
		if known {
			return outcome.Stored() || !outcome.FirstCopy
		}
	}
	return offset < s.ResentTo()
}
