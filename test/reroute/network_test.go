package reroute

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/internal/testing/memnet"
)

// A network is a memnet on which a host can fall silent: connections from and to it carry nothing, and do not close.
type network struct {
	*memnet.Network
	mu     sync.Mutex
	silent map[string]bool // by host
}

func newNetwork() *network { return &network{Network: memnet.New(), silent: map[string]bool{}} }

func (n *network) setSilent(host string, silent bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.silent[host] = silent
}

func (n *network) cut(a, b string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return a != b && (n.silent[a] || n.silent[b])
}

// An endpoint is the network as one host sees it. It counts what the host dials and writes.
type endpoint struct {
	*network
	host           string
	dials, written atomic.Int64
	only           atomic.Pointer[string] // if set, all other addresses refuse connections
	deafTo         atomic.Pointer[string] // if set, the host whose responses are lost
}

func (n *network) from(host string) *endpoint { return &endpoint{network: n, host: host} }

func (e *endpoint) Dial(ctx context.Context, address string) (net.Conn, error) {
	e.dials.Add(1)
	if only := e.only.Load(); only != nil && *only != address {
		return nil, syscall.ECONNREFUSED
	}
	peer, _, _ := net.SplitHostPort(address)
	if e.cut(e.host, peer) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	conn, err := e.DialFrom(ctx, netip.MustParseAddr(e.host), address)
	if err != nil {
		return nil, err
	}
	return &cuttableConn{Conn: conn, e: e, peer: peer}, nil
}

// A cuttableConn is the dialling side of a connection. Once it has lost bytes it stays dead.
type cuttableConn struct {
	net.Conn
	e    *endpoint
	peer string
	dead atomic.Bool

	mu       sync.Mutex
	released chan struct{} // closed when a Read on the dead connection must return
}

func (c *cuttableConn) isDead() bool {
	if c.e.cut(c.e.host, c.peer) {
		c.dead.Store(true)
	}
	return c.dead.Load()
}

func (c *cuttableConn) release(now bool) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.released == nil {
		c.released = make(chan struct{})
	}
	select {
	case <-c.released:
	default:
		if now {
			close(c.released)
		}
	}
	return c.released
}

func (c *cuttableConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if deaf := c.e.deafTo.Load(); c.isDead() || deaf != nil && *deaf == c.peer {
		<-c.release(false)
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *cuttableConn) Write(b []byte) (int, error) {
	if c.e.written.Add(int64(len(b))); c.isDead() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// Close does not reach the peer of a dead connection.
func (c *cuttableConn) Close() error {
	if c.release(true); c.isDead() {
		return c.SetReadDeadline(longAgo)
	}
	return c.Conn.Close()
}

func (c *cuttableConn) SetReadDeadline(t time.Time) error {
	if t.Equal(longAgo) { // remoting ends a reader in this way
		c.release(true)
	}
	return c.Conn.SetReadDeadline(t)
}

var longAgo = time.Unix(1, 0)
