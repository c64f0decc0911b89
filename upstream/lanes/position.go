package lanes

import (
	"time"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// LiveSuffix ends the name of the second cursor that a lane has while live data overtakes. That
// one says nothing of the messages before it.
const LiveSuffix = "/live"

// A position is how far a lane has come. The main track goes through the whole queue, past what
// the live track has settled and never beyond that, so all is settled below the cursor.
//
//	        cursor            From              live        end
//	settled   | main track     | overtaken       | live track |
//
// A copy may be read by others: splits is replaced, not changed.
type position struct {
	cursor *spool.Cursor
	live   *spool.Cursor // nil without splits
	splits []split       // in the order of the queue, all of one order and key
	ahead  int64         // messages of partial splits that have overtaken, as far as known
}

// A span is the offsets [from, to) that a track can take next, all in one split or in none.
type span struct {
	track    int
	from, to int64
	in       *split
}

func (s span) empty() bool { return s.from >= s.to }

// spanFrom returns the unsettled offsets of a track that are not before from.
func (p *position) spanFrom(track int, from, end int64) span {
	from = max(from, p.cursor.Offset())
	if track == mainTrack {
		s := p.stretch(from, end)
		if s.in != nil {
			s.to = min(s.to, p.live.Offset())
		}
		return s
	}
	for i := range p.splits {
		s := &p.splits[i]
		if at := max(p.live.Offset(), from, s.From); at < s.To {
			return span{liveTrack, at, min(s.To, end), s}
		}
	}
	return span{liveTrack, end, end, nil}
}

// stretch is what follows at, up to the next edge of a split.
func (p *position) stretch(at, end int64) span {
	for i := range p.splits {
		switch s := &p.splits[i]; {
		case at < s.From:
			return span{mainTrack, at, min(s.From, end), nil}
		case at < s.To:
			return span{mainTrack, at, min(s.To, end), s}
		}
	}
	return span{mainTrack, at, end, nil}
}

// trackOf returns the track of a message.
func (p *position) trackOf(m *message.Message) int {
	return p.stretch(m.QueueOffset, openEnd).in.track(m.Properties)
}

// openSplit is the split that new messages join, or nil.
func (p *position) openSplit() *split {
	if n := len(p.splits); n > 0 && p.splits[n-1].To == openEnd {
		return &p.splits[n-1]
	}
	return nil
}

// backlog is the number of messages before end that are not settled.
func (p *position) backlog(end int64) int64 {
	at, overtaken := p.cursor.Offset(), int64(0)
	for _, s := range p.splits {
		overtaken += max(min(s.To, p.live.Offset(), end)-max(s.From, at), 0)
	}
	if overtaken > 0 && !p.splits[0].whole() {
		overtaken = min(overtaken, p.ahead)
	}
	return max(end-at-overtaken, 0)
}

// liveAge is how long a message counts as live data.
const liveAge = time.Second

// A lag tells whether a track keeps up, without the wall clock: by how long it takes to reach
// what was the queue's end.
type lag struct {
	mark   int64
	at     time.Time // zero while nothing waits
	behind bool
}

// observe returns how long the mark has been waiting.
func (g *lag) observe(from, end int64) time.Duration {
	switch {
	case from >= end:
		*g = lag{}
		return 0
	case g.at.IsZero():
		g.mark, g.at = end, time.Now()
	case from >= g.mark:
		*g = lag{end, time.Now(), time.Since(g.at) > liveAge}
	}
	age := time.Since(g.at)
	g.behind = g.behind || age > liveAge
	return age
}
