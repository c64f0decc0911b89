package remoting

import (
	"context"
	"net"
	"net/netip"

	"golang.org/x/sync/errgroup"
)

// Pipe returns a connection within the process, for a front end that translates another protocol. The server takes it
// for one from client, and does not require TLS on it. Pipe waits for Run, and fails with ErrClosed after it.
func (s *Server) Pipe(ctx context.Context, client netip.AddrPort) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case s.adopted <- &pipeConn{ours, net.TCPAddrFromAddrPort(client), net.TCPAddrFromAddrPort(s.Addr())}:
		return theirs, nil
	case <-s.leaving:
		return nil, ErrClosed
	case <-ctx.Done():
		return nil, contextCause(ctx)
	}
}

// adopt serves the connections of Pipe until ctx ends.
func (s *Server) adopt(ctx context.Context, g *errgroup.Group) {
	defer close(s.leaving)
	for {
		select {
		case nc := <-s.adopted:
			s.start(g, nc)
		case <-ctx.Done():
			return
		}
	}
}

// A pipeConn is the server's end of a Pipe.
type pipeConn struct {
	net.Conn
	remote, local net.Addr
}

func (c *pipeConn) RemoteAddr() net.Addr { return c.remote }
func (c *pipeConn) LocalAddr() net.Addr  { return c.local }

// Relayed exempts the connection from ServerOptions.TLSOnly, which the front end applies.
func (*pipeConn) Relayed() {}
