package simulate

import (
	"cmp"
	"slices"
	"time"
)

// A store is the state of a Store during a simulation. It approximates the rules of spool/internal/retention.
type store struct {
	Store
	streams  []*stream
	shedding [][]*stream // those that drop their oldest, by rising priority
	capacity float64     // bytes of whole segments
	headroom float64     // that the spool tries to keep free

	times curve // when the log ended where
	wear  wear
}

func newStore(o Store, all []*stream) *store {
	o.SegmentBytes = max(min(o.SegmentBytes, o.Bytes/4), 1)
	if slices.ContainsFunc(all, func(s *stream) bool { return s.StoreRatio > 1 }) { // segments shrink as the store fills
		o.SegmentBytes = max(min(o.SegmentBytes, o.Bytes/32), 1)
	}
	s := &store{Store: o, streams: all, capacity: float64(o.Bytes - o.Bytes%o.SegmentBytes), headroom: float64(max(o.Bytes/8, o.SegmentBytes))}
	s.times = curve{{0, -Horizon.Seconds()}, {s.logEnd(), 0}}
	sorted := slices.DeleteFunc(slices.Clone(all), func(s *stream) bool { return !s.drops() })
	slices.SortFunc(sorted, func(a, b *stream) int { return cmp.Compare(a.Policy.Priority, b.Policy.Priority) })
	for i, st := range sorted {
		if i == 0 || st.Policy.Priority != sorted[i-1].Policy.Priority {
			s.shedding = append(s.shedding, nil)
		}
		s.shedding[len(s.shedding)-1] = append(s.shedding[len(s.shedding)-1], st)
	}
	return s
}

func (s *store) held() float64 { return sum(s.streams, (*stream).heldBytes) }

func (s *store) space() float64 { return sum(s.streams, (*stream).space) }

func (s *store) logEnd() float64 {
	return sum(s.streams, func(s *stream) float64 { return s.end * s.RecordBytes })
}

func (s *store) freshBytes() float64 {
	return sum(s.streams, func(s *stream) float64 { return s.fresh * s.RecordBytes })
}

// shed has streams that drop their oldest make room. The spool asks when half of its headroom
// is left, and for all of it.
func (s *store) shed(now float64) {
	for _, class := range s.shedding {
		over, held := s.space()-(s.capacity-s.headroom*3/4), sum(class, (*stream).space)
		if over <= 0 || held <= 0 {
			continue
		}
		for _, st := range class {
			st.drop(st.held()*min(over/held, 1), StoreFull, now)
		}
	}
}

// refuse turns away, of all streams alike, what does not fit even after shedding. Of what
// nobody needs, a segment's worth does not come back.
func (s *store) refuse(now float64) {
	var kept, fresh float64
	for _, st := range s.streams {
		if !st.drops() {
			kept, fresh = kept+st.space(), fresh+min(st.fresh, st.held())*st.storedBytes()
		}
	}
	over := kept + min(s.logEnd()-kept, float64(s.SegmentBytes)) - s.capacity
	if over <= 0 {
		return
	}
	for _, st := range s.streams {
		st.refuse(st.fresh*over/max(fresh, over), StoreFull, now)
	}
}

// wear is Flash while it is added up.
type wear struct{ records, flushes, copies, other float64 }

const (
	pageBytes  = 4096
	entryBytes = 20 // of a queue's unit, and of a key in the index
	// fastestFlush is how long a flush takes at least: what comes meanwhile shares the next.
	fastestFlush = time.Millisecond
	// upkeep is bytes a second for checkpoints and the like while messages come.
	upkeep = 2 << 10
	// dropBytes are written whenever a stream gives messages up: cursors, and the gap.
	dropBytes = 2 * pageBytes
	dropPart  = 32 // of a full stream that goes at a time
)

// write adds what a step has cost the flash.
func (s *store) write(now, step float64) {
	w, bytes := &s.wear, s.freshBytes()
	messages := sum(s.streams, func(s *stream) float64 { return s.fresh })
	if !s.Async { // new files are filled with zeros first
		w.other += max(min(bytes, s.capacity-w.records), 0)
	}
	w.records += bytes
	// Each flush writes the page anew that the last one ended in.
	w.flushes += min(messages/float64(max(s.Batch, 1)), step/max(s.FlushEvery, fastestFlush).Seconds()) * pageBytes
	w.other += messages*entryBytes + min(step, messages*time.Minute.Seconds())*upkeep
	if s.Index {
		w.other += messages * entryBytes
	}
	for _, st := range s.streams {
		if st.limit == TTL || st.limit == MaxAge && st.drops() {
			w.other += min(step, st.fresh) * dropBytes
		} else if st.dropped > 0 {
			w.other += min(step, st.fresh/max(st.held()/dropPart, 1)) * dropBytes
		}
	}
	s.times = append(s.times, point{s.logEnd(), now})
	s.carry()
}

// carry copies held messages out of the way that the log has come round to.
func (s *store) carry() {
	if s.logEnd()-s.space() < s.headroom {
		return // nothing is to be gained
	}
	outside := sum(s.streams, func(s *stream) float64 { return max(s.carried-s.head(), 0) * s.storedBytes() })
	oldest := s.times.at(s.logEnd() - (s.capacity - s.headroom - outside))
	for _, st := range s.streams {
		from := max(st.carried, st.head())
		st.carried = max(from, st.arrivals.at(oldest))
		s.wear.copies += (st.carried - from) * st.storedBytes()
	}
}
