package gateway

import (
	"cmp"
	"errors"
	"io"
	"iter"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/gorilla/websocket"

	"github.com/sluicemq/sluice/internal/net/wsstream"
	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// Buffer sizes in bytes. A tunnel has a write buffer only while it writes.
const (
	readBuffer      = 1 << 10 // larger reads bypass it
	edgeWriteBuffer = 64 << 10
	socketBuffer    = readBuffer / 2 // one for the WebSocket, and one for blocks
	blockPrefixes   = 64             // added to a write buffer, so that a full write stays one WebSocket frame
)

var edgeWriteBuffers sync.Pool

// socketOf returns the connection below TLS. Closing that one never blocks.
func socketOf(ws *websocket.Conn) net.Conn {
	for conn := ws.NetConn(); ; {
		outer, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = outer.NetConn()
	}
}

// A pausingSocket hides read timeouts from its reader: it reports them to pause, and then reads again.
type pausingSocket struct {
	net.Conn
	pause func(int, error) bool // nil during the handshake
}

func (s *pausingSocket) Read(p []byte) (int, error) {
	for {
		n, err := s.Conn.Read(p)
		if s.pause == nil || !errors.Is(err, os.ErrDeadlineExceeded) || !s.pause(0, err) {
			return n, err
		}
	}
}

// An edgeConn is the edge's end of a tunnel. Package remoting uses read deadlines as timers, which a WebSocket
// does not survive. So a coroutine reads it, and pauses at a timeout. Unlike a goroutine, that wakes no thread.
type edgeConn struct {
	net.Conn   // the socket
	stream     wsstream.Stream
	compresses atomic.Bool

	reading        longlock.Mutex
	next           func() (int, error, bool) // refills buffer
	stop           func()
	buffer, unread []byte

	writing       longlock.Mutex
	out           io.Writer
	deadlineMu    sync.Mutex
	writeDeadline time.Time
}

// newEdgeConn takes a result of endpoint.upgrade.
func newEdgeConn(ws *websocket.Conn, socket net.Conn) *edgeConn {
	c := &edgeConn{Conn: socket, stream: wsstream.Stream{WS: ws, Counts: new(wsstream.Counts)}, buffer: make([]byte, copyBuffer)}
	in := newInflater(&c.stream, func() bool {
		c.compresses.Store(true)
		return true
	})
	c.out = &compressor{to: &c.stream, enabled: c.compresses.Load, deflater: wsstream.Deflater{Keep: wsstream.Window}}
	c.next, c.stop = iter.Pull2(func(yield func(int, error) bool) {
		socketOf(ws).(*pausingSocket).pause = yield
		n, err := in.Read(c.buffer)
		for yield(n, err) {
			n = 0
			if err == nil { // an error is permanent
				n, err = in.Read(c.buffer)
			}
		}
	})
	return c
}

func (c *edgeConn) Read(p []byte) (int, error) {
	c.reading.Lock()
	defer c.reading.Unlock()
	if len(c.unread) == 0 {
		n, err, _ := c.next()
		if n == 0 {
			return 0, cmp.Or(err, net.ErrClosed)
		}
		c.unread = c.buffer[:n]
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *edgeConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.deadlineMu.Lock()
	_ = c.stream.WS.SetWriteDeadline(c.writeDeadline) // the library applies its own to each write
	c.deadlineMu.Unlock()
	return c.out.Write(p)
}

// Compression returns the bytes that Write has passed on, and whether it compresses by now. A link.Meter asks for it.
func (c *edgeConn) Compression() (written int64, active bool) {
	return c.stream.Counts.Sent.Load(), c.compresses.Load()
}

// Close sends no close frame, which could block.
func (c *edgeConn) Close() error {
	err := c.Conn.Close()
	c.reading.Lock()
	defer c.reading.Unlock()
	var stopping sync.WaitGroup
	stopping.Go(c.stop) // a coroutine must not be resumed by a goroutine that is locked to its thread
	stopping.Wait()
	return err
}

// NetConn returns the connection to the gateway.
func (c *edgeConn) NetConn() net.Conn { return c.Conn }

func (c *edgeConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *edgeConn) SetWriteDeadline(t time.Time) error {
	c.deadlineMu.Lock()
	defer c.deadlineMu.Unlock()
	c.writeDeadline = t
	return c.Conn.SetWriteDeadline(t)
}

// SyscallConn returns the socket, so that a caller can ask for the bytes that the peer has not acknowledged.
// Write buffers nothing, so those are all that remain, plus less than 1 % of framing.
func (c *edgeConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}
