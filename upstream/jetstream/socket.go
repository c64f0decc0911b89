package jetstream

import (
	"net"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// queuedBytes is the length of a queuedConn's queue at which publishing waits.
	queuedBytes = 256 << 10
	// keepAliveBytes bounds the size of a server's ping, with TLS and WebSocket framing.
	keepAliveBytes = 64
)

// A queuedConn is a socket whose Write never blocks. The NATS client writes under its only lock, so a
// blocked write would also hold up pongs, errors and Close, and could not be cancelled. Publishers
// bound the queue by waiting while full reports true.
type queuedConn struct {
	net.Conn
	link.Socket
	onData   func()       // called after each read of more than a ping
	received atomic.Int64 // bytes of those reads
	length   atomic.Int64 // of queue
	drained  wake.Signal  // signalled when the queue has been emptied

	mu      sync.Mutex
	queue   []byte
	spare   []byte
	writing bool
	err     error
}

func newQueuedConn(c net.Conn, meter *link.Meter) *queuedConn {
	return &queuedConn{Conn: meter.Wrap(c), Socket: link.SocketOf(c), onData: meter.Answered, drained: wake.NewSignal()}
}

func (c *queuedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > keepAliveBytes {
		c.received.Add(int64(n))
		c.onData()
	}
	return n, err
}

func (c *queuedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, c.err
	}
	c.queue = append(c.queue, p...)
	c.length.Store(int64(len(c.queue)))
	if !c.writing {
		c.writing = true
		go c.drain()
	}
	return len(p), nil
}

func (c *queuedConn) full() bool { return c.length.Load() >= queuedBytes }

// drain writes the queue until it is empty. A failure closes the socket, which the reader notices.
func (c *queuedConn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) > 0 && c.err == nil {
		chunk := c.queue
		c.queue, c.spare = c.spare[:0], nil
		c.length.Store(0)
		c.mu.Unlock()
		c.drained.Notify()
		_, err := c.Conn.Write(chunk)
		if err != nil {
			_ = c.Close()
		}
		c.mu.Lock()
		if c.err = err; cap(chunk) <= 2*queuedBytes {
			c.spare = chunk
		}
	}
	c.writing = false
}
