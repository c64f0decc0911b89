package jetstream

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/upstream/forward"
)

// This file finds out whether the stream still has what it acknowledged. JetStream acknowledges before
// it syncs, so a power cut can take back the newest messages. A stream can also be restored from a
// backup, or deleted and created again.

// identity returns a hash that is never 0. It covers the edge, whose name marks its messages.
func (s *Driver) identity(text string) uint32 { return identityOf(s.Ledger().Edge(), text) }

func identityOf(edge, text string) uint32 { return max(uint32(xxhash.Sum64String(edge+" "+text)), 1) }

// streamID identifies one incarnation of the stream; it is 0 without a description.
func (s *Driver) streamID(info *streamInfo) uint32 { return s.streamIDOf(s.Ledger().Edge(), info) }

func (s *Driver) streamIDOf(edge string, info *streamInfo) uint32 {
	if info == nil {
		return 0
	}
	return identityOf(edge, s.o.Stream+" "+strconv.FormatInt(info.Created.UnixNano(), 10))
}

// A view is how the positions that were recorded under one edge id name the configured stream.
type view struct {
	edge                 string
	destination, current uint32
}

func (s *Driver) viewOf(edge string, info *streamInfo) view {
	return view{edge: edge, destination: identityOf(edge, s.Destination()), current: s.streamIDOf(edge, info)}
}

// A cohort is the sources whose positions refer to the same incarnation of the stream, under one edge id.
type cohort struct {
	view
	forward.StreamCheck
	top uint64 // their highest sequence
}

// cohorts groups the positions in the configured stream by its incarnations.
func (v view) cohorts(positions []forward.SourcePosition) map[uint32]*cohort {
	cohorts := map[uint32]*cohort{}
	for _, source := range positions {
		p := forward.DecodePosition(source.Text)
		if !p.LeadsTo(v.destination, v.current) {
			continue
		}
		if cohorts[p.Stream] == nil {
			cohorts[p.Stream] = &cohort{view: v, StreamCheck: forward.StreamCheck{Stream: p.Stream}}
		}
		g := cohorts[p.Stream]
		g.Sources, g.top = append(g.Sources, source), max(g.top, p.Top())
	}
	return cohorts
}

// checkForLoss compares positions with the stream, whose description may be nil, and tells each
// source what it has to send again.
func (s *Driver) checkForLoss(ctx context.Context, c *natsConn, positions []forward.SourcePosition, info *streamInfo) error {
	var cohorts []*cohort
	for _, edge := range s.Ledger().Edges() {
		cohorts = slices.AppendSeq(cohorts, maps.Values(s.viewOf(edge, info).cohorts(positions)))
	}

	c.mu.Lock()
	regressed := c.regressed
	c.mu.Unlock()
	lost, top := false, uint64(0)
	for _, g := range cohorts {
		replaced := g.Stream != 0 && g.current != 0 && g.Stream != g.current
		g.Intact = g.top
		if replaced || regressed > 0 || info != nil && (!c.verified || info.State.LastSequence < g.top) {
			g.Intact = s.lastIntact(ctx, c, g, info, replaced, regressed)
		}
		g.Lost = g.Intact < g.top || replaced && g.Intact == 0
		lost, top = lost || g.Lost, max(top, g.Intact)
	}
	if err := cmp.Or(ctx.Err(), context.Cause(c.alive)); err != nil {
		return err
	}
	first := c.completed == 0 || info != nil && !c.verified
	c.verified = c.verified || info != nil

	if lost || regressed > 0 {
		s.generation.Add(1)
	}
	for _, g := range cohorts {
		if g.Lost || g.current != 0 && g.Stream != g.current || first {
			s.Ledger().Reconcile(g.StreamCheck, g.destination, g.current)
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

// lastIntact returns a sequence up to which the stream has lost none of a cohort's messages. Other
// publishers may have used the lost sequences again, so it searches for the newest message that is
// still the expected one. regressed is a sequence that was assigned twice, or 0.
func (s *Driver) lastIntact(ctx context.Context, c *natsConn, g *cohort, info *streamInfo, replaced bool, regressed uint64) uint64 {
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
		m, err := c.message(ctx, s.o.Stream, messageRequest{Sequence: w.sequence})
		switch {
		case err == nil && w.matches(m, g.edge) && (!replaced || m.Time.Before(info.Created)):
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
	return m.header.Get(forward.PropertyEdge) == edge && strings.HasPrefix(m.header.Get(HeaderOrigin), w.origin)
}

// newestWitness returns the witness with the highest sequence up to limit, or the zero witness.
func (g *cohort) newestWitness(limit uint64) (w witness) {
	for _, source := range g.Sources {
		for _, m := range forward.DecodePosition(source.Text).Marks {
			sequence := min(m.Sequence, limit)
			if back := m.Sequence - sequence; sequence > w.sequence && back < max(m.Run, 1) {
				if w = (witness{sequence: sequence}); m.Run > 0 {
					w.origin = string(appendOrigin(nil, source.Source.Queue, m.End-1-int64(back)))
				}
			}
		}
	}
	return w
}
