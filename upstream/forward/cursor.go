package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
	"unique"

	"github.com/sluicemq/sluice/protocol"
)

// A Cursor is a DedupCursor receiver's final statement of what it has stored of a source. Its fields are as in
// protocol.OpenLandingResponse.
type Cursor struct {
	Store, Cursor                   string
	Ticket, Next, Fingerprint, Boot int64
	// ParentNext is Next of the cursor that Note.Parent names, or 0 if the driver has not read that.
	ParentNext int64
}

// CursorOf returns the cursor that a Sluice receiver has stated.
func CursorOf(r protocol.OpenLandingResponse) Cursor {
	return Cursor{Store: r.Store, Cursor: r.Cursor, Ticket: r.Ticket, Next: r.Next, Fingerprint: r.Fingerprint, Boot: r.Boot}
}

// Owns reports whether c is the cursor at the site.
func (s *Site) Owns(c *Cursor) bool { return s.Store == c.Store && s.Cursor == c.Cursor }

// Continues reports whether a cursor takes the place of the one at the site: it is the same, or its broker has
// come back with another store. A namesake in another cluster is a different broker.
func (s *Site) Continues(cluster int64, broker string, c *Cursor) bool {
	sameCluster := s.Cluster == cluster || s.Cluster == 0
	return s.Broker == broker && (s.Owns(c) || s.Store != c.Store && sameCluster)
}

// adopt takes the broker's word on what is stored. verify then checks that it speaks of the same messages.
func (s *State) adopt(c *Cursor) {
	if c.Next >= s.Acked {
		s.Acked, s.Fingerprint = c.Next, c.Fingerprint
	}
	s.Landed, s.Sent, s.inherited, s.reportedTo = c.Next, s.Acked, 0, 0
}

// Resume applies a cursor that has just been opened. Of site, only the receiver's name, address and cluster are used.
func (t *Transfer) Resume(site Site, c *Cursor) {
	s, first := t.State, t.slots[t.next].Offset
	site.Store, site.Cursor, site.Boot = unique.Make(c.Store).Value(), c.Cursor, c.Boot
	if t.Ledger != nil && s.Site.Store == site.Store { // the source stays the preferred upstream's
		site.Cluster = s.Site.Cluster
	}
	returnedAt := first
	if c.Next == 0 {
		site.First, returnedAt = first, 0
	}
	switch {
	case s.Site == Site{}: // any earlier attempts had no cursor
		s.ReportDuplicates(max(first, s.Acked), CauseUnanswered)
	case s.Site.Continues(site.Cluster, site.Broker, c):
		t.core.checkLoss(s, c)
		site.First, returnedAt = min(s.Site.First, first), min(s.ReturnedAt, first)
	default:
		s.ReportDuplicates(max(first, s.Acked), CauseRerouted)
	}
	s.Site, s.ReturnedAt = site, returnedAt
	s.Ticket, s.Next, s.waitingSince = c.Ticket, c.Next, nil
	t.core.checkBehind(s, c)
	s.adopt(c)
	s.checkClone(first)
}

// Leave precedes the move to the receiver at a site, whose cursor is c or nil. If that does not continue the source's
// own cursor, Leave reads the own one to settle the messages with an unknown outcome, and keeps it as PreviousSite.
// It fails while that read has failed for less than patience.
func (t *Transfer) Leave(ctx context.Context, to Site, c *Cursor, read ReadCursor, patience time.Duration) error {
	s := t.State
	if s.Site == (Site{}) || c != nil && s.Site.Continues(to.Cluster, to.Broker, c) {
		return nil
	}
	if from := max(t.slots[t.next].Offset, s.Acked); from < s.Sent {
		own, err := read()
		s.waitingSince = cmp.Or(s.waitingSince, new(time.Now()))
		switch {
		case err == nil && s.Site.Owns(&own):
			s.checkLoss(&own)
			s.adopt(&own)
		case err != nil && !errors.Is(err, ErrNoCursor) && (ctx.Err() != nil || time.Since(*s.waitingSince) < patience):
			return fmt.Errorf("broker %s may have the next messages; waiting for it for up to %s: %w", s.Site.Broker, patience, err)
		default:
			s.ReportDuplicates(from, CauseRerouted)
		}
	}
	if c != nil && s.PreviousSite.Site.Continues(to.Cluster, to.Broker, c) {
		s.checkPrevious(c)
	}
	moved := s.Site.Broker != to.Broker || c != nil && s.Site.Cursor != c.Cursor
	if moved && s.Site.Cluster == to.Cluster && s.Landed > s.Site.First {
		s.PreviousSite = PreviousSite{Site: s.Site, Landed: s.Landed, LeftAt: time.Now().Unix()}
	}
	return nil
}

// loseBehindCursor records that the receiver has lost the messages from an offset on, although its cursor, if it
// has one, may still cover them. They may belong to an earlier epoch.
func (s *State) loseBehindCursor(from int64) {
	began := max(s.First, s.Site.First) // a loss of the whole cursor has moved Acked below that
	if from >= max(s.Acked, began) {
		return
	}
	s.First, s.Sent = min(s.First, from), max(s.Sent, began)
	s.LostElsewhere = s.LostElsewhere || s.Site != Site{} && s.ledger.Repairs()
	s.lose(from)
}

// checkLoss is State.checkLoss with Questions.OneReceiver.
func (c *Core) checkLoss(s *State, cursor *Cursor) bool {
	if c.questions.OneReceiver && s.Site.Store != cursor.Store {
		s.Site.First = 0
	}
	return s.checkLoss(cursor)
}

// checkLoss records a loss if the cursor is behind what its broker has acknowledged, and reports that.
func (s *State) checkLoss(c *Cursor) bool {
	from := max(c.Next, s.Site.First)
	if s.Site.Store == c.Store && c.Next >= s.Landed {
		if c.Boot != 0 && c.Boot == s.Site.Boot {
			return false
		}
		var found bool
		if from, found = s.firstSettled(max(from, s.Acked, s.ReturnedAt)); !found {
			return false
		}
	}
	if c.Next == 0 && s.Renewed && s.Source.Spooled() && s.Site.First <= s.First {
		// The broker's state is older than this epoch, so of earlier ones it has only what their last cursor proves.
		s.ledger.Report(s.Source, c.ParentNext, s.First, CauseUpstreamLost)
	}
	s.Site.Store, s.Landed = c.Store, c.Next
	s.lose(from)
	s.Acked, s.Fingerprint = c.Next, c.Fingerprint
	return true
}

// maxFenced is the number of stale requests in a row after which a source leaves its cursor to a clone.
const maxFenced = 3

// checkClone begins a new epoch if a copy of this spool has moved the cursor, or keeps taking it. Otherwise the
// two sidecars would fence each other for ever.
func (s *State) checkClone(first int64) {
	if s.Acked > first || s.LostTo > 0 {
		return
	}
	cloned := s.fenced >= maxFenced
	if !cloned && s.Acked > 0 {
		found, err := s.fingerprintAt(nil, s.Acked-1)
		cloned = err == nil && found != s.Fingerprint
	}
	if cloned {
		s.fenced = 0
		s.renew(first, CauseNewEpoch)
	}
}

// checkPrevious records a loss if c, the cursor at PreviousSite, is behind what its broker had acknowledged.
// It leaves Acked alone: Ledger.Resend begins a new epoch, when no batch is in flight.
func (s *State) checkPrevious(c *Cursor) {
	p := &s.PreviousSite
	from, to := max(c.Next, p.Site.First, s.First), p.Landed
	if from >= to {
		return
	}
	p.Site.Store, p.Landed = c.Store, from
	if handler := s.ledger.onLoss.Load(); handler != nil {
		s.LostElsewhere = true
		s.awaitResend(from, to, *handler)
	} else {
		s.ledger.Report(s.Source, from, to, CauseUpstreamLost)
	}
}
