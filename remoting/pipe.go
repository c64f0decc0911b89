package remoting

import (
	"context"
	"net"
	"net/netip"
)

// Pipe returns a connection within the process, for a front end that translates another protocol. The server takes it
// for one from client, and does not require TLS on it. Pipe waits for Run, and fails with ErrClosed after it.
func (s *Server) Pipe(ctx context.Context, client netip.AddrPort) (net.Conn, error) {
	ours, theirs := net.Pipe()
	err := s.Adopt(ctx, &pipeConn{ours, net.TCPAddrFromAddrPort(client), net.TCPAddrFromAddrPort(s.Addr())}, false)
	if err != nil {
		return nil, err
	}
	return theirs, nil
}

// Adopt serves a connection as if a listener had accepted it. If the caller has verified its client, loggedIn exempts it
// from the limits on connections that have not logged in; it gives no rights. Adopt waits for Run, and fails with ErrClosed after it.
func (s *Server) Adopt(ctx context.Context, conn net.Conn, loggedIn bool) error {
	select {
	case s.adopted <- adoption{conn, loggedIn}:
		return nil
	case <-s.leaving:
		return ErrClosed
	case <-ctx.Done():
		return contextCause(ctx)
	}
}

// An adoption has the arguments of Adopt.
type adoption struct {
	conn     net.Conn
	loggedIn bool
}

// adopt serves the connections of Adopt until ctx ends.
func (s *Server) adopt(ctx context.Context) {
	defer close(s.leaving)
	for {
		select {
		case a := <-s.adopted:
			s.start(a.conn, a.loggedIn)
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

// InProcess says that the front end has slowed down failed logins.
func (*pipeConn) InProcess() {}
