package gateway

import (
	"bufio"
	"errors"
	"net"
	"net/http"
	"os"
	"time"
)

// crowd is the number of tunnels beyond which the idle ones are parked. That frees about half of their memory, and
// costs some microseconds for each burst.
const crowd = 256

// park prepares an idle tunnel to wait for its socket without buffers of its own. It returns false if the gateway has few
// tunnels, or if a layer above the socket has unread bytes. Only the receiving goroutine calls it.
func (t *tunnel) park() bool {
	if !t.gateway.crowded.Load() || t.login.Pending() || t.inflater.Buffered() > 0 {
		return false
	}
	// TLS survives a timeout. The WebSocket would not, so this reads below it.
	_ = t.socket.SetReadDeadline(time.Unix(1, 0)) // a closed socket fails the read
	_, err := t.wsBuffer.Peek(1)
	_ = t.socket.SetReadDeadline(time.Time{})
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	t.inflater.Pack()
	return true
}

// A hijacker gives a WebSocket a small read buffer, which its tunnel can inspect.
type hijacker struct {
	http.ResponseWriter
	buffer *bufio.Reader
}

func (h *hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffers, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err == nil && buffers.Reader.Buffered() == 0 { // else the handshake fails
		h.buffer = bufio.NewReaderSize(conn, socketBuffer)
		buffers = bufio.NewReadWriter(h.buffer, buffers.Writer)
	}
	return conn, buffers, err
}
