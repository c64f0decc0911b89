package forward

import (
	"context"

	"github.com/sluicemq/sluice/protocol"
)

// A Cursor is a DedupCursor receiver's final statement of what it has stored of a source.
type Cursor = protocol.OpenLandingResponse

// Owns reports whether c is the cursor at the site.
func (s *Site) Owns(c *Cursor) bool { return s.Store == c.Store && s.Cursor == c.Cursor }

// Continues reports whether a cursor takes the place of the one at the site: it is the same, or its broker has
// come back with another store. A namesake in another cluster is a different broker.
func (s *Site) Continues(cluster int64, broker string, c *Cursor) bool {
	sameCluster := s.Cluster == cluster || s.Cluster == 0
	return s.Broker == broker && (s.Owns(c) || s.Store != c.Store && sameCluster)
}

// Adopt takes the broker's word on what is stored. verify then checks that it speaks of the same messages.
func (s *State) Adopt(c *Cursor) {
	if c.Next >= s.Acked {
		s.Acked, s.Fingerprint = c.Next, c.Fingerprint
	}
	s.Sent, s.inherited, s.reportedTo = s.Acked, 0, 0
}

// Resume applies a cursor that has just been opened, at a receiver that has one for each source. first is the next
// offset to send. Of site, only the receiver's name and cluster must be set.
func (s *State) Resume(site Site, c *Cursor, first int64) {
	site.Store, site.Cursor, site.Boot, site.First = c.Store, c.Cursor, c.Boot, first
	switch {
	case s.Site == Site{}: // any earlier attempts had no cursor
		s.ReportDuplicates(max(first, s.Acked), CauseUnanswered)
	case s.Site.Continues(site.Cluster, site.Broker, c):
		s.CheckLoss(c)
		site.First = min(s.Site.First, first)
	default:
		s.ReportDuplicates(max(first, s.Acked), CauseRerouted)
	}
	s.Site, s.Landed, s.Ticket, s.Next = site, c.Next, c.Ticket, c.Next
	s.Adopt(c)
	s.CheckClone(first)
}

// LoseBehindCursor records that the receiver has lost the messages from an offset on, although its cursor, if it
// has one, may still cover them. They may belong to an earlier epoch.
func (s *State) LoseBehindCursor(from int64) {
	if from >= max(s.Acked, s.First) {
		return
	}
	s.First, s.Sent = min(s.First, from), max(s.Sent, s.First)
	s.LostElsewhere = s.LostElsewhere || s.Site != Site{} && s.ledger.Repairs()
	s.lose(from)
}

// CheckLoss records a loss if the cursor is behind what its broker has acknowledged, and reports that.
func (s *State) CheckLoss(c *Cursor) bool {
	from := max(c.Next, s.Site.First)
	if s.Site.Store == c.Store && c.Next >= s.Landed {
		if c.Boot != 0 && c.Boot == s.Site.Boot {
			return false
		}
		var found bool
		if from, found = s.firstSettled(max(from, s.Acked)); !found {
			return false
		}
	}
	if c.Next == 0 && s.Renewed && s.Source.Spooled() && s.Site.First <= s.First {
		// The broker's state is older than this epoch, so earlier ones may have lost messages too.
		s.ledger.Report(s.Source, 0, s.First, CauseUpstreamLost)
	}
	s.Site.Store, s.Landed = c.Store, c.Next
	s.lose(from)
	s.Acked, s.Fingerprint = c.Next, c.Fingerprint
	return true
}

// maxFenced is the number of stale requests in a row after which a source leaves its cursor to a clone.
const maxFenced = 3

// CheckClone begins a new epoch if a copy of this spool has moved the cursor, or keeps taking it. Otherwise the
// two sidecars would fence each other for ever.
func (s *State) CheckClone(first int64) {
	if s.Acked > first || s.LostTo > 0 {
		return
	}
	cloned := s.Fenced >= maxFenced
	if !cloned && s.Acked > 0 {
		found, err := s.fingerprintAt(nil, s.Acked-1)
		cloned = err == nil && found != s.Fingerprint
	}
	if cloned {
		s.Fenced = 0
		s.renew(first, CauseNewEpoch)
	}
}

// CheckPrevious records a loss if c, the cursor at PreviousSite, is behind what its broker had acknowledged.
// It leaves Acked alone: Ledger.Resend begins a new epoch, when no batch is in flight.
func (s *State) CheckPrevious(c *Cursor) (lost bool) {
	p := &s.PreviousSite
	from, to := max(c.Next, p.Site.First, s.First), p.Landed
	if from >= to {
		return false
	}
	p.Site.Store, p.Landed = c.Store, from
	if handler := s.ledger.onLoss.Load(); handler != nil {
		s.LostElsewhere = true
		s.awaitResend(from, to, *handler)
	} else {
		s.ledger.Report(s.Source, from, to, CauseUpstreamLost)
	}
	return true
}

// Idle reports whether a Sluice broker has messages of the source, and no send is about to check that.
func (s *State) Idle() bool {
	return s.Site.Broker != "" && (s.Landed > 0 || s.inherited > 0) && s.inFlight == 0 && s.LostTo == 0
}

// Unchecked reports whether messages were sent before the process started, and no cursor has settled them yet.
func (s *State) Unchecked() bool { return s.inherited > s.Acked }

// checkInherited checks the cursors of a dead letter's queue, if that is still due after a crash. Once the
// letter has been sent and removed, its offset would look like a message that those cursors have lost.
func (c *Core) checkInherited(ctx context.Context, letters Source) {
	checker, ok := c.driver.(CursorChecker)
	for source := (Source{Topic: letters.Topic, Queue: letters.Queue, For: letters.For}); ok && source.Spooled(); source.Track++ {
		var due *State
		c.ledger.WithState(source, func(st *State) {
			if st.Idle() && st.Unchecked() {
				due = st
			}
		})
		if due != nil {
			checker.CheckCursor(ctx, due)
		}
	}
}
