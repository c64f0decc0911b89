package link

import (
	"net"
	"sync/atomic"
)

// writeChunk is the unit in which a long write becomes visible to the Meter.
const writeChunk = 64 << 10

// A meteredConn counts the bytes written to a connection.
type meteredConn struct {
	net.Conn
	meter   *Meter
	socket  bool // the kernel can tell what the peer has received
	written atomic.Int64
	closed  atomic.Bool
}

func (c *meteredConn) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		more, err = c.Conn.Write(p[n:min(n+writeChunk, len(p))])
		n += more
		c.written.Add(int64(more))
		if !c.socket {
			c.sample()
		}
	}
	return n, err
}

func (c *meteredConn) sample() {
	c.meter.mu.Lock()
	defer c.meter.mu.Unlock()
	if c.meter.conn == c {
		c.meter.sampleLocked()
	}
}

func (c *meteredConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}
