package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/sockets"
)

// A slave relays a client through a connection of its own to the master's replication port. After the hellos, the
// master's service gets that connection as if the client had made it, and applies the client's rights. A standby
// never gets one, so a request is relayed at most once.

const (
	// relayWait is how long a client waits for a master that is about to serve. Apache's clients give up after 3 s.
	relayWait = 2 * time.Second
	// maxRelayDials leaves most of the master's maxHandshakes to its slaves' own connections.
	maxRelayDials = 8
)

var errNoRelay = errors.New("this replica follows no master that accepts relayed clients")

// A relayTarget is the master that a slave follows.
type relayTarget struct {
	following context.Context // ends with the slave's connection
	address   string
	dials     chan struct{}
}

// relayTo makes master the target of DialMaster until ctx ends.
func (s *slave) relayTo(ctx context.Context, master *wire.Hello) {
	s.relay.Store(&relayTarget{ctx, master.Address, make(chan struct{}, maxRelayDials)})
}

// awaitRelayTarget returns the master. It waits for one only in the first moments without, as in a hand-over.
func (r *Replica) awaitRelayTarget(ctx context.Context) (*relayTarget, error) {
	for s := r.slave.Load(); s != nil; s = r.slave.Load() {
		if target := s.relay.Load(); target != nil && target.following.Err() == nil {
			return target, nil
		}
		if s.unserved() >= relayWait || !wake.Sleep(ctx, 10*time.Millisecond) {
			break
		}
	}
	return nil, errNoRelay
}

// DialMaster returns a connection on which the master's service serves a client of this slave. The connection
// closes when the slave loses that master.
func (r *Replica) DialMaster(ctx context.Context, client netip.AddrPort) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, relayWait)
	defer cancel()
	target, err := r.awaitRelayTarget(ctx)
	if err != nil {
		return nil, err
	}
	select {
	case target.dials <- struct{}{}:
		defer func() { <-target.dials }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ours := r.hello()
	ours.RelayFor = client
	conn, _, err := r.dial(ctx, target.address, ours)
	if err != nil {
		return nil, err
	}
	stream := conn.Stream()
	err = wire.CloseOnFailure(ctx, stream, func() error {
		_, err := conn.Expect(wire.Relaying, 0)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("master %s is not serving: %w", target.address, err)
	}
	return dialedConn{stream, context.AfterFunc(target.following, func() { _ = stream.Close() })}, nil
}

// A dialedConn is the slave's end of a relayed connection.
type dialedConn struct {
	net.Conn
	unwatch func() bool
}

func (c dialedConn) Close() error {
	c.unwatch()
	return c.Conn.Close()
}

// serveRelayed gives a slave's connection to the service, and returns once the service has closed it.
func (m *master) serveRelayed(conn *wire.Conn, socket net.Conn, client netip.AddrPort) {
	if client.Addr().IsLoopback() { // it is on the slave's host, and must not pass for a client on this one
		client = netip.AddrPortFrom(sockets.AddrPort(socket.RemoteAddr()).Addr(), client.Port())
	}
	closed := make(chan struct{})
	relayed := &relayedConn{Conn: conn.Stream(), socket: socket, client: client, markClosed: sync.OnceFunc(func() { close(closed) })}
	select {
	case m.relayed.conns <- relayed:
	case <-m.serviceCtx.Done():
		return
	case <-time.After(relayWait):
		return
	}
	// The service writes nothing before its first request, which the slave sends after this frame.
	if conn.Send(wire.Frame{Type: wire.Relaying}) == nil {
		<-closed
	}
}

// A relayedConn is the master's end of a relayed connection. Its remote address is the client's.
type relayedConn struct {
	net.Conn
	socket     net.Conn // beneath TLS
	client     netip.AddrPort
	markClosed func()
}

func (c *relayedConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.client) }

// Relayed exempts the connection from remoting.ServerOptions.TLSOnly, which the slave has applied.
func (c *relayedConn) Relayed() {}

// CloseWrite lets a stopping service deliver its last responses, which a close with unread requests could discard.
func (c *relayedConn) CloseWrite() error {
	if socket, ok := c.socket.(interface{ CloseWrite() error }); ok {
		return socket.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (c *relayedConn) Close() error {
	c.markClosed()
	return c.Conn.Close()
}

// A relayListener is Store.Relayed.
type relayListener struct {
	address net.Addr
	conns   chan net.Conn
	open    context.Context
	close   context.CancelFunc
}

func newRelayListener(address net.Addr) *relayListener {
	l := &relayListener{address: address, conns: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(context.Background())
	return l
}

func (l *relayListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

func (l *relayListener) Close() error {
	l.close()
	return nil
}

func (l *relayListener) Addr() net.Addr { return l.address }
