package wire

import (
	"context"
	"errors"
	"net"

	"github.com/sluicemq/sluice/sockets"
)

// ErrSilent means that a context has ended during an exchange.
var ErrSilent = errors.New("no response in time")

// DialController connects to the peer port of a controller. ctx bounds the attempt and the handshake.
func (s Security) DialController(ctx context.Context, network sockets.Network, address string) (conn net.Conn, err error) {
	raw, err := network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	err = CloseOnFailure(ctx, raw, func() (err error) {
		conn, err = s.ClientStream(raw)
		return err
	})
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// CloseOnFailure runs exchange, and closes conn if that fails or ctx ends first.
func CloseOnFailure(ctx context.Context, conn net.Conn, exchange func() error) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	err := exchange()
	if !stop() {
		return ErrSilent
	}
	if err != nil {
		_ = conn.Close()
	}
	return err
}
