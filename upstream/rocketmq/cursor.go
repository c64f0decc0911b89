package rocketmq

import (
	"cmp"
	"context"
	"errors"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

// cursorName returns the header fields that identify the cursor of a source.
func (s *Driver) cursorName(n *forward.Note, topic string) protocol.OpenLandingRequest {
	return protocol.OpenLandingRequest{Topic: topic, Edge: s.Ledger().Edge(), Source: s.Ledger().SourceName(n)}
}

// openCursor asks for the cursor of a source, which fences all its earlier requests. former, if not empty, is the
// name that the cursor had; see protocol.FieldFormerCursor.
func (c *brokerConn) openCursor(ctx context.Context, n *forward.Note, topic, former string) (forward.Cursor, error) {
	opened, err := c.requestCursor(ctx, n, topic, former)
	return opened.Cursor, err
}

// An openedCursor is a broker's response to OpenLanding.
type openedCursor struct {
	forward.Cursor
	wait error // why the broker would reject a batch now; see fleet.FieldWait
}

func (c *brokerConn) requestCursor(ctx context.Context, n *forward.Note, topic, former string) (cursor openedCursor, err error) {
	req := protocol.NewRequest(protocol.OpenLanding, new(c.s.cursorName(n, topic)), nil)
	if former != "" {
		req.AddField(protocol.FieldFormerCursor, former)
	}
	var header protocol.OpenLandingResponse
	resp, err := c.call(ctx, topic, req)
	if err == nil {
		err = resp.DecodeHeader(&header)
	}
	if err == nil {
		cursor.Cursor = forward.CursorOf(header)
		c.unsupportedAt.Store(nil)
		c.maxBody.Store(header.MaxBody)
		_, derives := resp.Fields.Get(protocol.FieldDerives)
		c.derives.Store(derives)
		if name, stated := resp.Fields.Get("bname"); stated {
			c.identity.Store(&storeOwner{cursor.Store, string(name)})
		}
		if remark, waits := resp.Fields.Get(fleet.FieldWait); waits {
			cursor.wait = errcode.Errorf(protocol.ServiceNotAvailable, errcode.ShortOfSpace, "%s", redact.Quote(string(remark)))
		}
		err = c.s.Ledger().AfterClaim()
	}
	return cursor, err
}

// A storeOwner is a store and the name of its broker.
type storeOwner struct{ store, broker string }

// isBrokerOf reports whether a cursor comes from the broker of a site, even if that has lost its store.
func (c *brokerConn) isBrokerOf(site *forward.Site, cursor *forward.Cursor) bool {
	stated := c.identity.Load()
	return site.Owns(cursor) || stated != nil && *stated == storeOwner{cursor.Store, site.Broker}
}

// open gets the target's cursor, and settles unknown outcomes there or at the previous broker. It reports
// whether the broker has cursors, or only takes plain sends.
func (p *publisher) open() (idempotent bool, err error) {
	st, site := p.state, forward.Site{Broker: p.target.BrokerName, Addr: p.conn.addr, Cluster: p.s.cluster}
	var cursor *forward.Cursor
	opened, err := p.conn.requestCursor(p.ctx, &st.Note, p.topic, "")
	switch {
	case err == nil:
		cursor = &opened.Cursor
		p.conn.setProcess(site.Broker, cursor.Boot)
	case !errors.Is(err, forward.ErrNoCursor):
		return false, err
	}
	readPrevious := func() (forward.Cursor, error) {
		addr, _ := p.route.Master(st.Site.Broker)
		return p.s.conn(cmp.Or(addr, st.Site.Addr)).openCursor(p.ctx, &st.Note, p.topic, "")
	}
	if err := p.t.Leave(p.ctx, site, cursor, readPrevious, p.s.o.RerouteAfter); err != nil {
		return false, err
	}
	st.SetTarget(p.target)
	if cursor != nil {
		p.t.Resume(site, cursor)
	}
	return cursor != nil, opened.wait
}
