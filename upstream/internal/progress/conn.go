package progress

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/sluicemq/sluice/sockets"
)

// writeChunk is the unit in which a long write becomes visible to the Meter.
const writeChunk = 64 << 10

// conn counts the bytes written to a connection.
type conn struct {
	net.Conn
	meter   *Meter
	raw     syscall.RawConn // nil if there is no socket
	written atomic.Int64
	closed  atomic.Bool
}

func (c *conn) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		more, err = c.Conn.Write(p[n:min(n+writeChunk, len(p))])
		n += more
		c.written.Add(int64(more))
		if c.raw == nil {
			c.sample()
		}
	}
	return n, err
}

func (c *conn) sample() {
	c.meter.mu.Lock()
	defer c.meter.mu.Unlock()
	if c.meter.conn == c {
		c.meter.sampleLocked()
	}
}

func (c *conn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

// A Network dials through another one and keeps a Meter for each address.
type Network struct {
	sockets.Network
	timeout time.Duration

	mu     sync.Mutex
	meters map[string]*Meter
}

// NewNetwork returns a Network on top of n, which may be nil for the operating system's.
func NewNetwork(n sockets.Network, timeout time.Duration) *Network {
	return &Network{Network: sockets.OrSystem(n), timeout: timeout, meters: map[string]*Meter{}}
}

// Meter returns the Meter of the connections to address.
func (n *Network) Meter(address string) *Meter {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.meters[address] == nil {
		n.meters[address] = NewMeter(n.timeout)
	}
	return n.meters[address]
}

// Dial connects to address and gives the connection to its Meter.
func (n *Network) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return n.Meter(address).Wrap(c), nil
}
