package stats

import "time"

// step is the finest division of the past.
const step = 10 * time.Second

// A history is what was counted at what time, the oldest first: the last minute in steps,
// the last hour in ten minutes, the last day in three hours. Times without a message take
// no room, so what is used now and then costs little.
type history []bucket

// A bucket holds what was counted from its begin on, which is in steps since the Table
// was made and a multiple of the bucket's width.
type bucket struct {
	begin int64
	tally
}

// A span is one of the times that are told of.
type span struct {
	steps int64 // how far it goes back
	width int64 // of a bucket that is in it, and in no shorter span
}

var (
	minute = span{steps: 6, width: 1}
	hour   = span{steps: 360, width: 60}
	day    = span{steps: 8640, width: 1080}
)

// begin is where a span that ends within step now begins: with the first bucket that is
// wholly in it.
func (s span) begin(now int64) int64 {
	from := max(now-s.steps+1, 0)
	return (from + s.width - 1) / s.width * s.width
}

func (h history) add(at int64, t tally) history {
	if t == (tally{}) {
		return h
	}
	if len(h) == cap(h) { // a history has about 20 buckets at most, and doubling would take room for 32
		h = append(make(history, 0, len(h)+min(len(h)+1, 4)), h...)
	}
	return append(h, bucket{at, t})
}

// age makes coarser what has grown older, and drops what is older than a day.
func (h history) age(now int64) history {
	kept := h[:0]
	for _, b := range h {
		switch {
		case b.begin >= minute.begin(now):
		case b.begin >= hour.begin(now):
			b.begin -= b.begin % hour.width
		case b.begin >= day.begin(now):
			b.begin -= b.begin % day.width
		default:
			continue
		}
		if n := len(kept); n > 0 && kept[n-1].begin == b.begin {
			kept[n-1].tally = kept[n-1].plus(b.tally)
			continue
		}
		kept = append(kept, b)
	}
	if len(kept) == 0 {
		return nil
	}
	return kept
}

// since sums what was counted from a step on.
func (h history) since(begin int64) (t tally) {
	for _, b := range h {
		if b.begin >= begin {
			t = t.plus(b.tally)
		}
	}
	return t
}
