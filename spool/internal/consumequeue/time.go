package consumequeue

import (
	"errors"
	"slices"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/record"
)

// OffsetByTime searches q by store time in ms. Without upper it returns the first offset stored at or
// after ms, or Max. With upper it returns the last offset stored at or before ms, or Min.
func (s *Store) OffsetByTime(q *Queue, ms int64, upper bool) int64 {
	lo, hi := q.Min(), q.Max()
	if s.log.ClockStepAt() <= s.log.Begin() {
		at, _ := s.searchTime(q, lo, hi, ms, upper)
		return at
	}
	spans := s.monotonicSpans()
	if upper {
		slices.Reverse(spans)
	}
	for _, span := range spans {
		from, fromErr := s.searchLogOffset(q, lo, hi, span.From)
		to, toErr := s.searchLogOffset(q, from, hi, span.To)
		if err := errors.Join(fromErr, toErr); err != nil {
			s.readFailed(q, from, err)
			return lo
		}
		if at, ok := s.searchTime(q, from, to, ms, upper); ok {
			return at
		}
	}
	if upper {
		return lo
	}
	return hi
}

// monotonicSpans divides the log into parts in which the store time never decreases. It decreases only
// between segments. Among retained records, only the last such place is known.
func (s *Store) monotonicSpans() []record.Span {
	segs := s.log.Segments().Segments()
	base := segs[0].Base()
	step := min(s.log.ClockStepAt(), base)
	spans := []record.Span{{From: s.log.Begin(), To: step}, {From: step, To: base}}
	for _, seg := range segs {
		spans = append(spans, record.Span{From: seg.Base(), To: seg.End()})
	}
	return spans
}

// searchTime is OffsetByTime for offsets [lo, hi) with non-decreasing store times. ok is false if there is no such message.
func (s *Store) searchTime(q *Queue, lo, hi, ms int64, upper bool) (at int64, ok bool) {
	at, err := s.search(q, lo, hi, func(at int64, e Entry) bool {
		t, ok := s.storeTime(e)
		for !ok { // an offset without a message counts as the next one
			if at++; at >= hi {
				return true
			}
			next, err := s.EntryAt(q, at)
			if err != nil {
				return true
			}
			t, ok = s.storeTime(next)
		}
		return t >= ms && !upper || t > ms
	})
	if err != nil {
		s.readFailed(q, at, err)
	}
	if !upper {
		return at, at < hi
	}
	return max(at-1, lo), at > lo
}

// FirstStoreTime returns the store time in ms of the first readable message of q in [from, to), or -1.
func (s *Store) FirstStoreTime(q *Queue, from, to int64) int64 {
	for at := max(from, q.Min()); at < min(to, q.Max()); at++ {
		e, err := s.EntryAt(q, at)
		if err != nil {
			s.readFailed(q, at, err)
			return -1
		}
		if ms, ok := s.storeTime(e); ok {
			return ms
		}
	}
	return -1
}

func (s *Store) storeTime(e Entry) (ms int64, ok bool) {
	if !e.Gap {
		s.log.WithRecord(e.LogOffset, func(v message.View) { ms, ok = v.StoreTimestamp(), true })
	}
	return ms, ok
}
