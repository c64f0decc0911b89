package upstream

import (
	"cmp"
	"context"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// checkPrevious compares the cursor that a source has left with what its broker had acknowledged. The source
// may have batches in flight to its current broker. A nil conn is looked up in the route; a broker that has
// left the route is asked at its last address for unroutedFor.
func (a *auditor) checkPrevious(ctx context.Context, st *deliveryState, conn *brokerConn) {
	n := st.note()
	previous, topic := n.PreviousSite, cmp.Or(n.Target.Topic, n.Source.Topic)
	broker, offRoute := previous.Site.Broker, false
	if conn == nil {
		addr, routed, err := a.locate(ctx, broker, topic)
		if offRoute = !routed; err != nil || offRoute && time.Since(time.Unix(previous.LeftAt, 0)) > unroutedFor {
			return
		}
		conn = a.s.conn(cmp.Or(addr, previous.Site.Addr))
	}
	c, err := conn.openCursor(ctx, &deliveryState{ledger: st.ledger, stateValues: stateValues{Note: n}}, topic)
	st.mu.Lock()
	defer st.mu.Unlock()
	switch {
	case st.PreviousSite != previous, err == nil && offRoute && !previous.Site.owns(&c):
	case err == nil:
		lost := a.s.continues(&previous.Site, broker, &c) && st.checkPrevious(&c)
		st.PreviousSite.Site.Boot = a.observe(broker, conn, c.Boot, lost && previous.Site.Boot == a.process(broker).boot)
	case codeOf(err) == protocol.NoPermission:
		st.PreviousSite.Site.Boot = a.process(broker).boot // asking again would not help
	}
}

// checkPrevious records a loss if c, the cursor at PreviousSite, is behind what its broker had acknowledged.
// It leaves Acked alone: Ledger.Resend begins a new epoch, when no batch is in flight.
func (s *deliveryState) checkPrevious(c *brokerCursor) (lost bool) {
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
		s.ledger.report(s.Source, from, to, CauseUpstreamLost)
	}
	return true
}
