// Package wsstream carries a byte stream over a WebSocket, and compresses it.
package wsstream

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/gorilla/websocket"
)

// A Stream is the bytes of a WebSocket's messages, whose boundaries mean nothing. One Read and one Write may run
// at a time, and each error is permanent.
type Stream struct {
	WS      *websocket.Conn
	Counts  *Counts   // may be nil
	message io.Reader // nil between messages
}

// Counts are the bytes of one or more Streams.
type Counts struct{ Received, Sent atomic.Int64 }

func (s *Stream) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		if s.message == nil {
			if _, s.message, err = s.WS.NextReader(); err != nil {
				break
			}
		}
		if n, err = s.message.Read(p); errors.Is(err, io.EOF) {
			s.message, err = nil, nil
		}
	}
	if s.Counts != nil {
		s.Counts.Received.Add(int64(n))
	}
	if _, closed := errors.AsType[*websocket.CloseError](err); closed { // with or without a close frame
		err = io.EOF
	}
	return n, err
}

func (s *Stream) Write(p []byte) (int, error) {
	if err := s.WS.WriteMessage(websocket.BinaryMessage, p); err != nil {
		return 0, err
	}
	if s.Counts != nil {
		s.Counts.Sent.Add(int64(len(p)))
	}
	return len(p), nil
}

// Upgrade is dialer.Dial on an open connection. Closing that interrupts it.
func Upgrade(socket net.Conn, dialer websocket.Dialer, url string) (*websocket.Conn, *http.Response, error) {
	limited := &handshakeConn{Conn: socket}
	dialer.NetDial = func(_, _ string) (net.Conn, error) { return limited, nil }
	ws, response, err := dialer.Dial(url, http.Header{"User-Agent": {""}}) // the empty value leaves out Go's default header
	limited.done = true
	// When TLS offers a protocol of its own, the library blames that for every failure to read the response.
	if cause := errors.Unwrap(err); cause != nil && strings.HasPrefix(err.Error(), "websocket: protocol ") {
		err = cause
	}
	return ws, response, err
}

// MaxHandshake bounds the bytes of a server's certificates and response headers.
const MaxHandshake = 256 << 10

// LimitHandshake returns a connection whose reads fail after MaxHandshake bytes.
func LimitHandshake(c net.Conn) net.Conn { return &handshakeConn{Conn: c} }

// A handshakeConn fails a handshake that exceeds MaxHandshake. net/http reads response headers without a limit.
type handshakeConn struct {
	net.Conn
	read int
	done bool
}

// NetConn returns the connection given to Upgrade.
func (c *handshakeConn) NetConn() net.Conn { return c.Conn }

func (c *handshakeConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if !c.done {
		if c.read += n; c.read > MaxHandshake {
			return 0, fmt.Errorf("the response to the handshake exceeds %d bytes", MaxHandshake)
		}
	}
	return n, err
}
