package http

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/delivery/forward"
	"github.com/sluicemq/sluice/internal/net/link"
)

const (
	// maxResponse bounds the bytes that are read for one request, headers included, or for one item of a bulk API.
	// A longer body costs the connection.
	maxResponse = 256 << 10
	// keptBody is the part of a response's body that can show in an error.
	keptBody = 4 << 10
	// writeGrace is how long a write may go on after its request was rejected.
	writeGrace = 50 * time.Millisecond
)

// A conn is an HTTP/1.1 connection. It carries one request at a time.
type conn struct {
	socket net.Conn
	meter  *link.Meter
	limit  io.LimitedReader
	in     *bufio.Reader
	expiry *time.Timer // runs while the connection is idle
	closed atomic.Bool

	readable chan struct{} // closed when the server has sent a byte, or readErr is set
	readErr  error
}

func newConn(socket net.Conn, meter *link.Meter) *conn {
	c := &conn{socket: socket, meter: meter, limit: io.LimitedReader{R: socket}}
	c.in = bufio.NewReader(&c.limit)
	c.watch()
	return c
}

// watch awaits the next response, so that an idle connection which the server closes gets no request.
func (c *conn) watch() {
	readable := make(chan struct{})
	c.limit.N, c.readable = maxResponse, readable
	go func() {
		defer close(readable)
		if _, c.readErr = c.in.Peek(1); c.readErr != nil {
			c.close()
		}
	}()
}

// usable reports whether an idle connection is open and silent.
func (c *conn) usable() bool {
	select {
	case <-c.readable:
		return false
	default:
		return !c.closed.Load()
	}
}

// close does not wait, as a TLS connection would to send its alert.
func (c *conn) close() {
	c.closed.Store(true)
	socket := c.socket
	if encrypted, ok := socket.(*tls.Conn); ok {
		socket = encrypted.NetConn()
	}
	_ = socket.Close()
}

// A reply is a response whose body has been read.
type reply struct {
	*http.Response
	start  []byte // of the body of a failure
	report report // in the body of a success
	broken bool   // reading the body has failed
}

// exchange writes a request and returns its response. It closes the connection unless that can carry another request.
func (c *conn) exchange(ctx context.Context, req *http.Request) (*reply, error) {
	const headerBytes = 1 << 10
	began, size := time.Now(), int(req.ContentLength)+headerBytes
	c.meter.Begin(size)
	defer c.meter.End(size)
	defer context.AfterFunc(ctx, c.close)()
	written := make(chan error, 1)
	go func() { written <- req.Write(c.socket) }()

	resp, err := c.readResponse(req)
	if err != nil {
		c.close()
		<-written //nolint:errcheck // its error follows from the close
		if c.meter.StalledSince(began) {
			err = fmt.Errorf("%w after %s", forward.ErrUnanswered, time.Since(began).Round(time.Second))
		}
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	c.meter.Answered()
	r := c.readBody(resp)
	_, bodyErr := io.Copy(io.Discard, resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer time.AfterFunc(writeGrace, c.close).Stop()
	}
	if writeErr := <-written; writeErr != nil || bodyErr != nil || r.broken || resp.Close || c.limit.N <= 0 || c.in.Buffered() > 0 {
		c.close()
	} else {
		c.watch()
	}
	return r, nil
}

// readBody reads what matters of a body. The status stands even if that fails.
func (c *conn) readBody(resp *http.Response) *reply {
	r, body := &reply{Response: resp}, &io.LimitedReader{R: resp.Body, N: maxResponse}
	var err error
	if resp.Header.Get("Content-Encoding") == "gzip" && resp.ContentLength != 0 { // a configured header may ask for it
		body.R, err = gzip.NewReader(resp.Body)
	}
	switch {
	case err != nil:
	case resp.StatusCode < http.StatusMultipleChoices:
		r.report, err = readReport(resp, body, func() { c.limit.N, body.N = maxResponse, maxResponse })
	default:
		r.start, err = io.ReadAll(io.LimitReader(body, keptBody))
	}
	r.broken = err != nil
	r.report.cutOff = r.broken && c.limit.N > 0 && body.N > 0 // the next response would pass the limit too
	return r
}

// readResponse skips interim responses.
func (c *conn) readResponse(req *http.Request) (*http.Response, error) {
	if <-c.readable; c.readErr != nil {
		return nil, c.readErr
	}
	for {
		resp, err := http.ReadResponse(c.in, req)
		if _, network := errors.AsType[net.Error](err); err != nil && !network && !errors.Is(err, io.ErrUnexpectedEOF) {
			return nil, errors.New("the server does not speak HTTP/1.1; check the scheme and the port") // err quotes any amount of text
		}
		if err != nil || resp.StatusCode >= http.StatusOK {
			return resp, err
		}
	}
}
