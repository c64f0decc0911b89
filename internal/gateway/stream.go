package gateway

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/gorilla/websocket"

	"github.com/sluicemq/sluice/internal/longlock"
	"github.com/sluicemq/sluice/internal/wsstream"
)

// Buffer sizes in bytes. A tunnel has a write buffer only while it writes.
const (
	readBuffer      = 1 << 10 // larger reads bypass it
	edgeWriteBuffer = 64 << 10
)

var edgeWriteBuffers sync.Pool

// socketOf returns the connection below TLS. Closing that one never blocks.
func socketOf(ws *websocket.Conn) net.Conn {
	if encrypted, ok := ws.NetConn().(*tls.Conn); ok {
		return encrypted.NetConn()
	}
	return ws.NetConn()
}

// An edgeConn is the edge's end of a tunnel. Package remoting uses read deadlines as timers, which a WebSocket
// does not survive, so a goroutine passes the received bytes through a pipe.
type edgeConn struct {
	net.Conn // the pipe
	socket   net.Conn
	stream   wsstream.Stream
	readErr  error         // why receiving has ended; set before the pipe closes
	received chan struct{} // closed when the goroutine has ended

	writing       longlock.Mutex
	deadlineMu    sync.Mutex
	writeDeadline time.Time
}

func newEdgeConn(ws *websocket.Conn, socket net.Conn) *edgeConn {
	near, far := net.Pipe()
	c := &edgeConn{Conn: near, socket: socket, stream: wsstream.Stream{WS: ws}, received: make(chan struct{})}
	go func() {
		defer close(c.received)
		_, c.readErr = io.Copy(far, &c.stream)
		_ = far.Close()
	}()
	return c
}

func (c *edgeConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	switch {
	case errors.Is(err, io.ErrClosedPipe):
		err = net.ErrClosed
	case errors.Is(err, io.EOF) && c.readErr != nil:
		err = c.readErr
	}
	return n, err
}

func (c *edgeConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.deadlineMu.Lock()
	_ = c.stream.WS.SetWriteDeadline(c.writeDeadline) // the library applies its own to each write
	c.deadlineMu.Unlock()
	return c.stream.Write(p)
}

// Close sends no close frame, which could block.
func (c *edgeConn) Close() error {
	_ = c.Conn.Close()
	err := c.socket.Close()
	<-c.received
	return err
}

// NetConn returns the connection to the gateway.
func (c *edgeConn) NetConn() net.Conn { return c.socket }

func (c *edgeConn) LocalAddr() net.Addr  { return c.socket.LocalAddr() }
func (c *edgeConn) RemoteAddr() net.Addr { return c.socket.RemoteAddr() }

func (c *edgeConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *edgeConn) SetReadDeadline(t time.Time) error {
	_ = c.Conn.SetReadDeadline(t) // fails once either end is closed, which Read reports with its cause
	return nil
}

func (c *edgeConn) SetWriteDeadline(t time.Time) error {
	c.deadlineMu.Lock()
	defer c.deadlineMu.Unlock()
	c.writeDeadline = t
	return c.socket.SetWriteDeadline(t)
}

// SyscallConn returns the socket, so that a caller can ask for the bytes that the peer has not acknowledged.
// Write buffers nothing, so those are all that remain, plus less than 1 % of framing.
func (c *edgeConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.socket.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}
