package upstream

import (
	"cmp"
	"context"
	"math"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// This file finds out whether the stream still has what it acknowledged. JetStream acknowledges before
// it syncs, so a power cut can take back the newest messages. A stream can also be restored from a
// backup, or deleted and created again.

// A sourcePosition is a snapshot of one encoded streamPosition of a source, current or former.
type sourcePosition struct {
	state *deliveryState
	queue int
	text  string
}

func (s *NATS) positions() (all []sourcePosition) {
	for state := range s.ledger.allStates() {
		if n := state.note(); n.Stream != "" {
			for text := range strings.SplitSeq(n.Stream, ",") {
				all = append(all, sourcePosition{state, n.Source.Queue, text})
			}
		}
	}
	return all
}

// identity returns a hash that is never 0. It covers the edge, whose name marks its messages.
func (s *NATS) identity(text string) uint32 {
	return max(uint32(xxhash.Sum64String(s.ledger.o.Edge+" "+text)), 1)
}

// streamID identifies one incarnation of the stream; it is 0 without a description.
func (s *NATS) streamID(info *streamInfo) uint32 {
	if info == nil {
		return 0
	}
	return s.identity(s.o.Stream + " " + strconv.FormatInt(info.Created.UnixNano(), 10))
}

// leadsTo reports whether the position is one in the configured stream. After a change of
// configuration, another stream is a move and not a loss.
func (p *streamPosition) leadsTo(destination, stream uint32) bool {
	return p.destination == destination || stream != 0 && p.stream == stream
}

// A cohort is the sources whose positions refer to the same incarnation of the stream.
type cohort struct {
	stream  uint32
	sources []sourcePosition
	top     uint64 // their highest sequence
	intact  uint64 // the stream has lost none of their messages up to this sequence
	lost    bool
}

// checkForLoss compares positions with the stream, whose description may be nil, and tells each
// source what it has to send again.
func (s *NATS) checkForLoss(ctx context.Context, c *natsConn, positions []sourcePosition, info *streamInfo) error {
	destination, stream := s.identity(s.Destination()), s.streamID(info)
	cohorts := map[uint32]*cohort{}
	for _, source := range positions {
		p := decodePosition(source.text)
		if !p.leadsTo(destination, stream) {
			continue
		}
		if cohorts[p.stream] == nil {
			cohorts[p.stream] = &cohort{stream: p.stream}
		}
		g := cohorts[p.stream]
		g.sources, g.top = append(g.sources, source), max(g.top, p.top())
	}

	c.mu.Lock()
	regressed := c.regressed
	c.mu.Unlock()
	lost, top := false, uint64(0)
	for id, g := range cohorts {
		replaced := id != 0 && stream != 0 && id != stream
		g.intact = g.top
		if replaced || regressed > 0 || info != nil && (!c.verified || info.State.LastSequence < g.top) {
			g.intact = s.lastIntact(ctx, c, g, info, replaced, regressed)
		}
		g.lost = g.intact < g.top || replaced && g.intact == 0
		lost, top = lost || g.lost, max(top, g.intact)
	}
	if err := cmp.Or(ctx.Err(), context.Cause(c.alive)); err != nil {
		return err
	}
	first := c.completed == 0 || info != nil && !c.verified
	c.verified = c.verified || info != nil

	if lost || regressed > 0 {
		s.generation.Add(1)
	}
	for id, g := range cohorts {
		if g.lost || stream != 0 && id != stream || first {
			for _, source := range g.sources {
				s.reconcile(source.state, g, destination, stream)
			}
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case lost || regressed > 0:
		c.highest, c.regressed = 0, 0
	case c.completed == 0:
		c.highest = top
	}
	return nil
}

// reconcile points a source's positions in a cohort at the current stream, and records what the stream
// has lost. The source has none if a new epoch has begun.
func (s *NATS) reconcile(state *deliveryState, g *cohort, destination, stream uint32) {
	state.mu.Lock()
	defer state.mu.Unlock()
	current := decodePosition(state.Stream)
	lostFrom := int64(math.MaxInt64)
	for _, p := range current.all() {
		if p.stream != g.stream || !p.leadsTo(destination, stream) {
			continue
		}
		if current.route.destination == p.destination { // it is the same stream, even if the address has changed
			current.route.destination = destination
		}
		p.destination, p.stream = destination, cmp.Or(stream, p.stream)
		if g.lost {
			top := p.top()
			// After a crash of the sidecar, the current marks may lack the messages that were acknowledged last.
			if from := p.truncate(g.intact); top > g.intact || p == &current && from < state.inherited {
				lostFrom = min(lostFrom, from)
			}
			current.published = max(current.published, state.Sent)
			if source := s.sources.lookup(state.Source); source != nil {
				source.order = orderCheck{}
			}
		}
	}
	if current.destination != 0 {
		s.setPosition(state, &current)
	}
	state.lose(lostFrom)
}

// lastIntact returns a sequence up to which the stream has lost none of a cohort's messages. Other
// publishers may have used the lost sequences again, so it searches for the newest message that is
// still the expected one. regressed is a sequence that was assigned twice, or 0.
func (s *NATS) lastIntact(ctx context.Context, c *natsConn, g *cohort, info *streamInfo, replaced bool, regressed uint64) uint64 {
	high, reassigned := g.top, uint64(math.MaxUint64)
	if info != nil {
		high = min(high, info.State.LastSequence)
	}
	if regressed > 0 {
		reassigned = regressed
	}
	var low, intact, found uint64
	for probe := high; low < high; probe = high - (high-low)/2 {
		w := g.newestWitness(probe)
		if w.sequence <= low {
			low = probe
			continue
		}
		m, err := c.message(ctx, s.o.Stream, w.sequence)
		switch {
		case err == nil && w.matches(m, s.ledger.o.Edge) && (!replaced || m.Time.Before(info.Created)):
			low, intact, found = probe, w.sequence, w.sequence
		case errorCode(err) == codeNoMessage && w.sequence < reassigned && (!replaced || w.sequence < info.State.FirstSequence):
			low, intact = probe, w.sequence // consumed, expired or purged
		case err == nil, errorCode(err) == codeNoMessage:
			high = w.sequence - 1
		case replaced:
			return found
		default: // the messages cannot be read
			return max(intact, min(high, reassigned-1))
		}
	}
	if replaced { // only a restored message shows that the new stream continues the old one
		return found
	}
	return intact
}

// A witness is a sequence at which the stream should have a message of this edge.
type witness struct {
	sequence uint64
	origin   string // prefix of its HeaderOrigin; empty if unknown
}

func (w witness) matches(m *storedMessage, edge string) bool {
	return m.header.Get(PropertyEdge) == edge && strings.HasPrefix(m.header.Get(HeaderOrigin), w.origin)
}

// newestWitness returns the witness with the highest sequence up to limit, or the zero witness.
func (g *cohort) newestWitness(limit uint64) (w witness) {
	for _, source := range g.sources {
		for _, m := range decodePosition(source.text).marks {
			sequence := min(m.sequence, limit)
			if back := m.sequence - sequence; sequence > w.sequence && back < max(m.run, 1) {
				if w = (witness{sequence: sequence}); m.run > 0 {
					w.origin = string(appendOrigin(nil, source.queue, m.end-1-int64(back)))
				}
			}
		}
	}
	return w
}

// setPosition changes the position of a locked state. Ledger.SavePositions makes it durable.
func (s *NATS) setPosition(state *deliveryState, p *streamPosition) {
	if text := p.encode(); text != state.Stream {
		state.Stream = text
		s.ledger.unsaved.add(state)
	}
}
