package consumequeue

import (
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/record"
)

// OffsetByTime searches q by store time in ms. Without upper it returns the first offset stored at or
// after ms, or Max. With upper it returns the last offset stored at or before ms, or Min.
// With an error it returns Min, which skips no message.
func (s *Store) OffsetByTime(q *Queue, ms int64, upper bool) (int64, error) {
	for {
		hi := q.CommittedMax()
		lo := q.Min()
		at, err := s.searchSpans(q, lo, max(lo, hi), ms, upper)
		if err == nil {
			return at, nil
		}
		if q.Min() == lo { // otherwise retention has deleted entries meanwhile
			s.readFailed(q, at, err)
			return lo, fmt.Errorf("cannot search queue %d of %s by time: %w", q.id, q.Topic(), err)
		}
	}
}

// searchSpans is OffsetByTime for offsets [lo, hi).
func (s *Store) searchSpans(q *Queue, lo, hi, ms int64, upper bool) (int64, error) {
	if s.log.ClockStepAt() <= s.log.Begin() {
		at, _, err := s.searchTime(q, lo, hi, ms, upper)
		return at, err
	}
	spans := s.monotonicSpans()
	if upper {
		slices.Reverse(spans)
	}
	for _, span := range spans {
		from, fromErr := s.searchLogOffset(q, lo, hi, span.From)
		to, toErr := s.searchLogOffset(q, from, hi, span.To)
		if err := errors.Join(fromErr, toErr); err != nil {
			return from, err
		}
		if at, ok, err := s.searchTime(q, from, to, ms, upper); ok || err != nil {
			return at, err
		}
	}
	if upper {
		return lo, nil
	}
	return hi, nil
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
func (s *Store) searchTime(q *Queue, lo, hi, ms int64, upper bool) (at int64, ok bool, err error) {
	at = lo + int64(sort.Search(int(hi-lo), func(i int) bool {
		if err != nil {
			return true
		}
		var t int64
		t, err = s.firstStoreTime(q, lo+int64(i), hi) // an offset without a message counts as the next one
		return t == -1 || t >= ms && !upper || t > ms
	}))
	if !upper {
		return at, at < hi, err
	}
	return max(at-1, lo), at > lo, err
}

// FirstStoreTime returns the store time in ms of the first readable message of q in [from, to), or -1.
func (s *Store) FirstStoreTime(q *Queue, from, to int64) int64 {
	from = max(from, q.Min())
	ms, err := s.firstStoreTime(q, from, min(to, q.MaxFor(from, 1)))
	if err != nil {
		s.readFailed(q, from, err)
	}
	return ms
}

func (s *Store) firstStoreTime(q *Queue, from, to int64) (ms int64, err error) {
	for ms = -1; from < to && ms == -1 && err == nil; from++ {
		var e Entry
		if e, err = s.EntryAt(q, from); err == nil && !e.Gap {
			err = s.log.Reader.WithRecord(e.LogOffset, func(v message.View) { ms = v.StoreTimestamp() })
		}
	}
	return ms, err
}
