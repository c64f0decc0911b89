package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"time"
	"unique"

	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/protocol"
)

// cursorName returns the header fields that identify the cursor of a source.
func (s *Driver) cursorName(n *forward.Note, topic string) protocol.OpenLandingRequest {
	return protocol.OpenLandingRequest{Topic: topic, Edge: s.Ledger().Edge(), Source: s.Ledger().SourceName(n)}
}

// openCursor asks for the cursor of a source, which fences all its earlier requests. former, if not empty, is the
// name that the cursor had; see protocol.FieldFormerCursor.
func (c *brokerConn) openCursor(ctx context.Context, n *forward.Note, topic, former string) (cursor forward.Cursor, err error) {
	req := protocol.NewRequest(protocol.OpenLanding, new(c.s.cursorName(n, topic)), nil)
	if former != "" {
		req.AddField(protocol.FieldFormerCursor, former)
	}
	resp, err := c.call(ctx, topic, req)
	if err == nil {
		err = resp.DecodeHeader(&cursor)
	}
	if err == nil {
		c.maxBody.Store(cursor.MaxBody)
	}
	if err == nil {
		err = c.s.Ledger().AfterClaim()
	}
	return cursor, err
}

// open gets the target's cursor, and settles unknown outcomes there or at the previous broker. It reports
// whether the broker has cursors, or only takes plain sends.
func (a *attempt) open() (idempotent bool, err error) {
	st, first, name := a.state, a.rest[0].QueueOffset, a.target.BrokerName
	c, err := a.conn.openCursor(a.ctx, &st.Note, a.topic, "")
	idempotent = err == nil
	if !idempotent && !errors.Is(err, forward.ErrNoCursor) {
		return false, err
	}
	site := forward.Site{Broker: name, Addr: a.conn.addr, Store: unique.Make(c.Store).Value(), Cursor: c.Cursor, Cluster: a.s.cluster}
	if c.Next == 0 {
		site.First = first
	}
	lost := false
	switch {
	case st.Site == forward.Site{}:
		if idempotent { // any earlier attempts were plain sends
			st.ReportDuplicates(max(first, st.Acked), forward.CauseUnanswered)
		}
	case idempotent && st.Site.Continues(a.s.cluster, name, &c):
		lost, site.First = st.CheckLoss(&c), min(st.Site.First, first)
	default:
		if err := a.leave(); err != nil {
			return false, err
		}
		if p := st.PreviousSite; idempotent && p.Site.Continues(a.s.cluster, name, &c) {
			st.CheckPrevious(&c)
		}
		if moved := st.Site.Broker != name || idempotent && st.Site.Cursor != c.Cursor; moved && st.Site.Cluster == site.Cluster && st.Landed > st.Site.First {
			st.PreviousSite = forward.PreviousSite{Site: st.Site, Landed: st.Landed, LeftAt: time.Now().Unix()}
		}
	}
	st.Site, st.Target, st.Landed = forward.Site{}, a.target, c.Next
	st.Ticket, st.Next, st.WaitingSince = c.Ticket, c.Next, nil
	if idempotent {
		site.Boot = a.s.audit.observe(name, a.conn, c.Boot, lost)
		st.Site = site
		a.s.CheckBehind(st, &c)
		st.Adopt(&c)
		st.CheckClone(first)
	}
	return idempotent, nil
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
	c, err := a.s.conn(addr).openCursor(a.ctx, &st.Note, a.topic, "")
	if err == nil && st.Site.Owns(&c) {
		st.CheckLoss(&c)
		st.Adopt(&c)
		st.Landed = c.Next
		return nil
	}
	if err != nil && !errors.Is(err, forward.ErrNoCursor) {
		if st.WaitingSince == nil {
			st.WaitingSince = new(time.Now())
		}
		if a.ctx.Err() != nil || time.Since(*st.WaitingSince) < a.s.o.RerouteAfter {
			return fmt.Errorf("broker %s may have the next messages; waiting for it for up to %s: %w", st.Site.Broker, a.s.o.RerouteAfter, err)
		}
	}
	st.ReportDuplicates(from, forward.CauseRerouted)
	return nil
}
