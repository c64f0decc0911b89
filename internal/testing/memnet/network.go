// Package memnet is an in-memory TCP network for tests. Goroutines that wait on it are durably
// blocked, so servers and clients run on virtual time under testing/synctest.
//
// A Network models one host: listeners are found by port, and a port can be bound again as soon as
// its listener is closed. Create the Network inside the bubble that uses it. A Site models several
// hosts, and their faults.
package memnet

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"syscall"
)

const (
	firstEphemeralPort = 32768
	backlog            = 4096 // connections that wait for Accept
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// A Network implements sockets.Network.
type Network struct {
	mu        sync.Mutex
	listeners map[uint16]*listener
	lastPort  uint16
}

// New returns a network without listeners.
func New() *Network { return &Network{listeners: make(map[uint16]*listener)} }

// Listen binds host:port. Port 0 selects a free port.
func (n *Network) Listen(address string) (net.Listener, error) {
	addr, err := resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if addr.Port() == 0 {
		addr = netip.AddrPortFrom(addr.Addr(), n.freePortLocked())
	}
	if n.listeners[addr.Port()] != nil {
		return nil, opError("listen", addr, syscall.EADDRINUSE)
	}
	l := &listener{network: n, addr: addr, pending: make(chan net.Conn, backlog)}
	n.listeners[addr.Port()] = l
	return l, nil
}

// Dial connects from 127.0.0.1. As with TCP, it returns before the listener accepts.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.DialFrom(ctx, loopback, address)
}

// DialContext is Dial with the signature that http.Transport takes.
func (n *Network) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	return n.Dial(ctx, address)
}

// DialFrom is Dial with the source address that the server will see.
func (n *Network) DialFrom(ctx context.Context, source netip.Addr, address string) (net.Conn, error) {
	remote, err := resolve(address)
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if remote.Addr().IsUnspecified() {
		remote = netip.AddrPortFrom(loopback, remote.Port())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[remote.Port()]
	if l == nil || len(l.pending) == backlog || (l.addr != remote && !l.addr.Addr().IsUnspecified()) {
		return nil, opError("dial", remote, syscall.ECONNREFUSED)
	}
	local := netip.AddrPortFrom(source, n.freePortLocked())
	up, down := new(pipe), new(pipe)
	l.pending <- &conn{in: up, out: down, local: remote, remote: local}
	return &conn{in: down, out: up, local: local, remote: remote}, nil
}

func (n *Network) freePortLocked() uint16 {
	for {
		n.lastPort = max(n.lastPort+1, firstEphemeralPort)
		if n.listeners[n.lastPort] == nil {
			return n.lastPort
		}
	}
}

// resolve parses host:port. The only host name that it knows is localhost.
func resolve(address string) (netip.AddrPort, error) {
	host, portText, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return netip.AddrPort{}, &net.AddrError{Err: "invalid port", Addr: address}
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "":
		ip = netip.IPv4Unspecified()
	case host == "localhost":
		ip = loopback
	case err != nil:
		return netip.AddrPort{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return netip.AddrPortFrom(ip, uint16(port)), nil
}

func opError(op string, addr netip.AddrPort, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: net.TCPAddrFromAddrPort(addr), Err: err}
}

type listener struct {
	network *Network
	addr    netip.AddrPort
	pending chan net.Conn // sent to and closed under network.mu
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	c, ok := <-l.pending
	if !ok {
		return nil, opError("accept", l.addr, net.ErrClosed)
	}
	return c, nil
}

// Close frees the port and closes the connections that were not accepted.
func (l *listener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.network.listeners[l.addr.Port()] != l {
		return opError("close", l.addr, net.ErrClosed)
	}
	delete(l.network.listeners, l.addr.Port())
	close(l.pending)
	for c := range l.pending {
		_ = c.Close()
	}
	return nil
}
