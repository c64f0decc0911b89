package consumequeue

import (
	"fmt"
	"sort"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/record"
)

// OffsetByTime searches q by store time in ms. Without upper it returns the first offset stored at or
// after ms, or Max. With upper it returns the last offset stored at or before ms, or Min.
// With an error it returns Min, which skips no message.
func (s *Store) OffsetByTime(q *Queue, ms int64, upper bool) (int64, error) {
	for {
		hi := q.Max()
		lo := q.Min()
		at, _, err := s.searchSpan(q, record.Span{From: s.log.Begin(), To: s.log.ClockStepAt()}, lo, max(lo, hi), ms, upper)
		if err == nil {
			return at, nil
		}
		if q.Min() == lo { // otherwise retention has deleted entries meanwhile
			s.readFailed(q, at, err)
			return lo, fmt.Errorf("cannot search queue %d of %s by time: %w", q.id, q.Topic(), err)
		}
	}
}

// searchSpan is searchTime for offsets whose store time may decrease at the start of each segment in (span.From, span.To].
// That includes deleted segments, from which records may be retained.
func (s *Store) searchSpan(q *Queue, span record.Span, lo, hi, ms int64, upper bool) (at int64, ok bool, err error) {
	size := s.log.SegmentBytes()
	first, last := span.From/size+1, span.To/size
	if first > last || lo == hi {
		return s.searchTime(q, lo, hi, ms, upper)
	}
	boundary := (first + last) / 2 * size
	middle, err := s.searchLogOffset(q, lo, hi, boundary)
	if err != nil {
		return middle, false, err
	}
	halves := [2]struct {
		span   record.Span
		lo, hi int64
	}{{record.Span{From: span.From, To: boundary - 1}, lo, middle}, {record.Span{From: boundary, To: span.To}, middle, hi}}
	if upper {
		halves[0], halves[1] = halves[1], halves[0]
	}
	for _, half := range halves {
		at, ok, err = s.searchSpan(q, half.span, half.lo, half.hi, ms, upper)
		if ok || err != nil {
			break
		}
	}
	return at, ok, err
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
	if err != nil && from >= q.StoredMin() { // otherwise retention has deleted entries meanwhile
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
