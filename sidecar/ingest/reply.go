package ingest

import (
	"context"

	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/sidecar/internal/commands/replyto"
)

// Reply answers a request that a downlink has fetched, and returns nil once the requester has the reply. token is the
// request's return address. The client needs the right to read the request's topic. Nothing is stored.
func (d *Door) Reply(ctx context.Context, c Client, token string, reply Message) error {
	to, err := replyto.Parse(token)
	if err != nil || d.o.Reply == nil {
		return replyto.ErrMalformed
	}
	if err := d.may(c, rights.Topic, to.Topic, rights.Sub); err != nil {
		return err
	}
	var t draft
	if err := t.fill([]Message{reply}, "", d.o.now().UnixMilli()); err != nil {
		return err
	}
	if err := d.pass(d.rules.Load(), &c, 1, t.bytes); err != nil {
		return err
	}
	return d.o.Reply(ctx, token, &t.messages[0])
}
