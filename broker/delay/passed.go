package delay

import (
	"cmp"
	"math"
	"slices"

	"github.com/sluicemq/sluice/broker/delay/timerlog"
)

// passed tells which messages of the timer's queue need nothing any more. Messages are
// handled in the order of their time, so one place in that order is enough, mostly: a
// message that comes late, or while the clock has been set back, is due before that place
// and has not been handled. From it on another, lower mark counts, until that has caught up.
type passed struct {
	marks []mark // rising offsets, falling places; the first is for all
	gone  int64  // messages of lower queue offsets were handled or stored anew
}

// A mark says that of the messages from a queue offset on, those up to a place were handled.
type mark struct {
	from int64
	upTo timerlog.Unit
}

// maxMarks bounds them. More take a clock that is set back again and again.
const maxMarks = 32

func newPassed() passed { return passed{marks: []mark{{upTo: timerlog.Unit{Recall: true}}}} }

// has tells whether a unit needs nothing any more.
func (p *passed) has(u timerlog.Unit) bool { return u.Offset < p.gone || p.handled(u) }

// handled tells whether a unit's time came.
func (p *passed) handled(u timerlog.Unit) bool {
	i := len(p.marks) - 1
	for i > 0 && u.Offset < p.marks[i].from {
		i--
	}
	return u.Compare(p.marks[i].upTo) <= 0
}

// advance notes that all units up to one were handled.
func (p *passed) advance(u timerlog.Unit) {
	for i := range p.marks {
		if p.marks[i].upTo.Compare(u) <= 0 {
			p.marks[i].upTo = u
			p.marks = p.marks[:i+1]
			return
		}
	}
}

// back notes that of the messages from a queue offset on, none that is due at a time or
// later was handled.
func (p *passed) back(from, due int64) {
	m := mark{from, timerlog.Unit{Due: due - 1, Offset: math.MaxInt64}}
	last := &p.marks[len(p.marks)-1]
	switch {
	case m.upTo.Compare(last.upTo) >= 0:
	case last.from == from && len(p.marks) > 1:
		last.upTo = m.upTo
	default:
		p.marks = append(p.marks, m)
	}
	p.trim()
}

// trim keeps the marks within maxMarks.
func (p *passed) trim() {
	for len(p.marks) > maxMarks { // some will come twice
		p.marks[0].upTo = p.marks[1].upTo
		p.marks = append(p.marks[:1], p.marks[2:]...)
	}
}

// A span says that of the messages below a queue offset, those up to a place were handled.
type span struct {
	end  int64
	upTo timerlog.Unit
}

// include adds spans to p, which tells of the messages below the queue offset known, and returns that offset for the result.
func (p *passed) include(known int64, spans []span) int64 {
	if len(spans) == 0 {
		return known
	}
	for _, m := range slices.Backward(p.marks) {
		spans = append(spans, span{known, m.upTo})
		known = min(known, m.from)
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Or(b.upTo.Compare(a.upTo), cmp.Compare(b.end, a.end)) })
	p.marks, known = nil, 0
	for _, s := range spans {
		if s.end > known {
			p.marks, known = append(p.marks, mark{known, s.upTo}), s.end
		}
	}
	p.trim()
	return known
}

// stopsAt tells whether the units that are due at a time may be handled only in part.
func (p *passed) stopsAt(due int64) bool {
	return slices.ContainsFunc(p.marks, func(m mark) bool { return m.upTo.Due == due })
}

// due is the time before which everything was handled.
func (p *passed) due() int64 { return p.marks[len(p.marks)-1].upTo.Due }

// clone returns a copy that does not change.
func (p *passed) clone() passed { return passed{append([]mark(nil), p.marks...), p.gone} }
