package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// ErrServerClosed is in the error of a run whose server closed a connection.
var ErrServerClosed = errors.New("the server closed the connection")

// A conn is a connection to the target whose reads time out.
type conn struct {
	net.Conn
	timeout time.Duration
	frames  *frameReader

	request []byte // buffer of call
	opaque  int32  // of the last call
}

// dial returns a connection that is closed when ctx ends.
func (t Target) dial(ctx context.Context) (*conn, error) {
	dialCtx, cancel := context.WithTimeout(ctx, t.Timeout)
	defer cancel()
	raw, err := sockets.OrSystem(t.Network).Dial(dialCtx, t.Addr)
	if err != nil {
		return nil, fmt.Errorf("cannot connect: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	c := &conn{Conn: raw, timeout: t.Timeout}
	c.frames = newFrameReader(c)
	return c, nil
}

func (c *conn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(p)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = fmt.Errorf("no response within %s", c.timeout)
	case errors.Is(err, io.EOF):
		err = ErrServerClosed
	}
	return n, err
}

// call sends a request without a body, and returns its response whatever the code. The response is
// valid until the next call. header may be nil.
func (c *conn) call(code protocol.RequestCode, header protocol.Header) (*protocol.Command, error) {
	c.opaque++
	w := protocol.BeginFrame(c.request[:0], protocol.JSON, int32(code), 0, c.opaque, "")
	if header != nil {
		w.Header(header)
	}
	c.request = w.End(w.BeginBody())
	if _, err := c.Write(c.request); err != nil {
		return nil, err
	}
	for {
		response, err := c.frames.read()
		switch {
		case err != nil:
			return nil, err
		case !response.IsResponse(): // a notification from the broker
		case response.Opaque != c.opaque:
			return nil, unexpectedResponse(response.Opaque)
		default:
			return response, nil
		}
	}
}

// callOK is call, with any code but SUCCESS returned as a *protocol.Error.
func (c *conn) callOK(code protocol.RequestCode, header protocol.Header) (*protocol.Command, error) {
	response, err := c.call(code, header)
	if err != nil {
		return nil, err
	}
	return response, response.Err()
}

func unexpectedResponse(opaque int32) error {
	return fmt.Errorf("the server responded to request %d, which is not in flight", opaque)
}
