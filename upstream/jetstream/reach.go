package jetstream

import (
	"context"
	"fmt"
	"net"

	"github.com/nats-io/nats.go"
)

// Dial makes a connection with the sender's addresses and credentials, for the caller to
// close. It does not reconnect.
func (s *Driver) Dial(ctx context.Context) (*nats.Conn, error) {
	nc, _, err := s.dial(ctx, func(c net.Conn) net.Conn { return c }, nats.FlusherTimeout(s.o.AckTimeout))
	return nc, err
}

// Verify returns nil if the sender is connected and its stream is not known to be missing. It sends nothing, but
// waits for the outcome of the first connection.
func (s *Driver) Verify(ctx context.Context, _ string) error {
	c, err := s.connectedAfterFirstTry(ctx)
	if err != nil || !c.missing.Load() {
		return err
	}
	if failure := c.createErr.Load(); failure != nil {
		return *failure
	}
	return fmt.Errorf("stream %s does not exist", s.o.Stream)
}

func (s *Driver) connectedAfterFirstTry(ctx context.Context) (*natsConn, error) {
	select {
	case <-s.tried:
		return s.connected()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// askTime is forward.Features.AskTime. The description of a stream has the server's time.
func (s *Driver) askTime(ctx context.Context, _ string) error {
	c, err := s.connectedAfterFirstTry(ctx)
	if err == nil {
		_, _ = s.describe(ctx, c) // a user may publish without the right to it
	}
	return err
}

// Probe tells whether a server lets the sender in.
func (s *Driver) Probe(ctx context.Context) error {
	nc, err := s.Dial(ctx)
	if err == nil {
		nc.Close()
	}
	return err
}
