package link

import (
	"net"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// writeChunk is the unit in which a long write becomes visible to the Meter.
const writeChunk = 64 << 10

// A meteredConn counts the bytes written to a connection.
type meteredConn struct {
	net.Conn
	meter   *Meter
	socket  bool // the kernel can tell what the peer has received
	written atomic.Int64
	writing atomic.Bool
	closed  atomic.Bool

	link   *Link
	mu     longlock.Mutex // held over writes
	corked []byte         // see Link.Cork
	err    error          // of writing those

	compresses bool // guarded by Meter.mu
}

// NetConn returns the connection beneath; see SocketOf.
func (c *meteredConn) NetConn() net.Conn { return c.Conn }

// MeterOf returns the Meter that has wrapped a connection.
func MeterOf(c net.Conn) *Meter { return c.(*meteredConn).meter }

// A compressingConn is a tunnel that may pass on fewer bytes than it is given.
type compressingConn interface {
	Compression() (written int64, active bool)
}

func (c *meteredConn) write(p []byte) (n int, err error) {
	c.writing.Store(true)
	defer c.writing.Store(false)
	for n < len(p) && err == nil {
		var more int
		more, err = c.Conn.Write(p[n:min(n+writeChunk, len(p))])
		n += more
		c.wrote(int64(more))
	}
	return n, err
}

func (c *meteredConn) wrote(n int64) {
	m := c.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	if tunnel, ok := c.Conn.(compressingConn); ok {
		total, active := tunnel.Compression()
		n, c.compresses = total-c.written.Load(), active
	}
	c.written.Add(n)
	if m.conn == c && !c.socket {
		m.sampleLocked()
	}
	if due := min(n-m.counted, m.uncounted); due > 0 {
		m.uncounted -= due
		m.count(int(due))
	}
	m.counted = max(m.counted-n, 0)
}

// Compresses reports whether the connection is a tunnel that compresses small requests.
func (m *Meter) Compresses() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.conn != nil && m.conn.compresses
}

// CountCompressed has count called with the bytes that a request takes on a connection that compresses, at most size.
// Call it between Begin and the write. A large request is counted at once and in full, so that queued ones cannot
// exceed a rate or budget.
func (m *Meter) CountCompressed(size int, count func(bytes int)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if size > largeRequest {
		m.counted += int64(size)
		count(size)
	} else {
		m.uncounted += int64(size)
		m.count = count
	}
}

func (c *meteredConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}
