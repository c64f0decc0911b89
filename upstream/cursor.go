package upstream

import (
	"context"
	"errors"
	"fmt"
	"time"
	"unique"

	"github.com/sluicemq/sluice/protocol"
)

// brokerCursor is a Sluice broker's final statement of what it has stored of a source.
type brokerCursor = protocol.OpenLandingResponse

func (s *Site) owns(c *brokerCursor) bool { return s.Store == c.Store && s.Cursor == c.Cursor }

// cursorName returns the header fields that identify the cursor of the source.
func (s *deliveryState) cursorName(topic string) protocol.OpenLandingRequest {
	return protocol.OpenLandingRequest{Topic: topic, Edge: s.ledger.o.Edge, Source: s.ledger.sourceName(&s.Note)}
}

// openCursor asks for the cursor of a source, which fences all its earlier requests.
func (c *brokerConn) openCursor(ctx context.Context, st *deliveryState, topic string) (cursor brokerCursor, err error) {
	h := st.cursorName(topic)
	resp, err := c.call(ctx, protocol.OpenLanding, topic, &h)
	if err == nil {
		err = resp.DecodeHeader(&cursor)
	}
	if err == nil {
		c.maxBody.Store(cursor.MaxBody)
	}
	if fence := st.ledger.o.Fence; err == nil && fence != nil {
		err = fence.AfterClaim()
	}
	return cursor, err
}

// open gets the target's cursor, and settles unknown outcomes there or at the previous broker. It leaves
// the session with a ticket, or without one if the broker only takes plain sends.
func (a *attempt) open() error {
	st, first, name := a.state, a.rest[0].QueueOffset, a.target.BrokerName
	c, err := a.conn.openCursor(a.ctx, st, a.topic)
	idempotent := err == nil
	if !idempotent && !errors.Is(err, ErrNoLanding) {
		return err
	}
	site := Site{Broker: name, Addr: a.conn.addr, Store: unique.Make(c.Store).Value(), Cursor: c.Cursor, Cluster: a.s.cluster}
	if c.Next == 0 {
		site.First = first
	}
	lost := false
	switch {
	case st.Site == Site{}:
		if idempotent { // any earlier attempts were plain sends
			st.reportDuplicates(max(first, st.Acked), CauseUnanswered)
		}
	case idempotent && a.s.continues(&st.Site, name, &c):
		lost, site.First = st.checkLoss(&c), min(st.Site.First, first)
	default:
		if err := a.leave(); err != nil {
			return err
		}
		if p := st.PreviousSite; idempotent && a.s.continues(&p.Site, name, &c) {
			st.checkPrevious(&c)
		}
		if st.Site.Cluster == site.Cluster && st.Site.Broker != name && st.Landed > st.Site.First {
			st.PreviousSite = PreviousSite{Site: st.Site, Landed: st.Landed, LeftAt: time.Now().Unix()}
		}
	}
	st.Site, st.Target, st.Landed = Site{}, a.target, c.Next
	st.conn, st.ticket, st.next, st.waitingSince = a.conn, c.Ticket, c.Next, nil
	if idempotent {
		site.Boot = a.s.audit.observe(name, a.conn, c.Boot, lost)
		st.Site = site
		st.adopt(&c)
		st.checkClone(first)
	}
	return nil
}

// continues reports whether a cursor takes the place of the one at site: it is the same, or its broker has
// come back with another store. A namesake in another cluster is a different broker.
func (s *RocketMQ) continues(site *Site, broker string, c *brokerCursor) bool {
	sameCluster := site.Cluster == s.cluster || site.Cluster == 0
	return site.Broker == broker && (site.owns(c) || site.Store != c.Store && sameCluster)
}

// leave asks the previous broker about the messages with an unknown outcome. It waits for that broker
// for at most RerouteAfter.
func (a *attempt) leave() error {
	st := a.state
	from := max(a.rest[0].QueueOffset, st.Acked)
	if st.Sent <= from {
		return nil
	}
	addr, ok := a.route.Master(st.Site.Broker)
	if !ok {
		addr = st.Site.Addr
	}
	c, err := a.s.conn(addr).openCursor(a.ctx, st, a.topic)
	if err == nil && st.Site.owns(&c) {
		st.checkLoss(&c)
		st.adopt(&c)
		st.Landed = c.Next
		return nil
	}
	if err != nil && !errors.Is(err, ErrNoLanding) {
		if st.waitingSince == nil {
			st.waitingSince = new(time.Now())
		}
		if a.ctx.Err() != nil || time.Since(*st.waitingSince) < a.s.o.RerouteAfter {
			return fmt.Errorf("broker %s may have the next messages; waiting for it for up to %s: %w", st.Site.Broker, a.s.o.RerouteAfter, err)
		}
	}
	st.reportDuplicates(from, CauseRerouted)
	return nil
}

// adopt takes the broker's word on what is stored. verify then checks that it speaks of the same messages.
func (s *deliveryState) adopt(c *brokerCursor) {
	if c.Next >= s.Acked {
		s.Acked, s.Fingerprint = c.Next, c.Fingerprint
	}
	s.Sent, s.inherited, s.reportedTo = s.Acked, 0, 0
}

// checkLoss records a loss if the cursor is behind what its broker has acknowledged, and reports that.
func (s *deliveryState) checkLoss(c *brokerCursor) bool {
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
		s.ledger.report(s.Source, 0, s.First, CauseUpstreamLost)
	}
	s.Site.Store, s.Landed = c.Store, c.Next
	s.lose(from)
	s.Acked, s.Fingerprint = c.Next, c.Fingerprint
	return true
}

// checkClone begins a new epoch if a copy of this spool has moved the cursor. Otherwise the two sidecars
// would fence each other for ever.
func (s *deliveryState) checkClone(first int64) {
	if s.Acked == 0 || s.Acked > first || s.LostTo > 0 {
		return
	}
	if found, err := s.fingerprintAt(nil, s.Acked-1); err == nil && found != s.Fingerprint {
		s.renew(first, CauseNewEpoch)
	}
}
