package remoting

import (
	"cmp"
	"context"
	"io"

	"github.com/sluicemq/sluice/protocol"
)

// rejectUnread reports the one-way requests that a stop leaves unhandled, because their senders learn nothing.
func (c *Conn) rejectUnread() {
	if c.onRejected == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), lingerTime)
	defer cancel()
	for {
		frame, err := c.in.next()
		switch {
		case err == nil && frame == nil:
			err = c.fillUnread(ctx)
		case err == nil:
			if err = c.cmd.Decode(frame); err == nil && !c.cmd.IsResponse() && c.cmd.IsOneWay() {
				c.onRejected(&c.cmd, protocol.ServiceNotAvailable)
			}
			c.in.endLarge()
		}
		if err != nil {
			return
		}
	}
}

// fillUnread is fill for a connection that has stopped.
func (c *Conn) fillUnread(ctx context.Context) error {
	if !c.in.prepare() {
		if err := c.leaseFrame(ctx); err != nil {
			return err
		}
	}
	n, err := c.stream.Read(c.in.buf[c.in.w:])
	if c.in.received(n); n > 0 {
		return nil
	}
	return cmp.Or(err, io.ErrNoProgress)
}
