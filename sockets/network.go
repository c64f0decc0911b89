package sockets

import (
	"context"
	"net"
)

// A Network opens stream listeners and connections. Options that take a Network use the operating
// system's when it is nil. Implementations must be safe for concurrent use, and the addresses of
// their listeners and connections must be *net.TCPAddr or *net.UnixAddr.
type Network interface {
	// Listen binds address. Port 0 selects a free port.
	Listen(address string) (net.Listener, error)
	// Dial connects to address. ctx bounds the attempt, not the life of the connection.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// OrSystem returns n, or the operating system's network if n is nil. That network listens on TCP
// only; Set.Listen binds unix sockets.
func OrSystem(n Network) Network {
	if n == nil {
		return system{}
	}
	return n
}

// SetOn returns a Set without inherited sockets that binds its TCP listeners on n.
func SetOn(n Network) *Set { return &Set{network: n} }

type system struct{}

func (system) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

func (system) Dial(ctx context.Context, address string) (net.Conn, error) { return Dial(ctx, address) }
