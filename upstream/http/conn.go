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

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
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
	start  []byte         // of the body of a failure
	report httpapi.Report // in the body of a success
	broken bool           // reading the body has failed
	waited time.Duration  // the longest silence of the server
}

// exchange writes a request and returns its response. It closes the connection unless that can carry another request.
func (c *conn) exchange(ctx context.Context, req *http.Request, call call) (*reply, error) {
	const headerBytes = 1 << 10
	began, size := time.Now(), call.weight()+headerBytes
	c.meter.Begin(size)
	defer c.meter.End(size)
	defer context.AfterFunc(ctx, c.close)()
	written := make(chan error, 1)
	go func() { written <- req.Write(c.socket) }()

	r, err := c.readReply(req, call)
	if err != nil {
		c.close()
		<-written //nolint:errcheck // its error follows from the close
		if c.meter.StalledSince(began) {
			err = fmt.Errorf("%w after %s", forward.ErrUnanswered, time.Since(began).Round(time.Second))
		}
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	resp := r.Response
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

// readReply reads a response and what matters of its body. The status stands even if the body is incomplete, unless
// this side has given up on a confirmation.
func (c *conn) readReply(req *http.Request, call call) (*reply, error) {
	resp, err := c.readResponse(req)
	if err != nil {
		return nil, err
	}
	r, body := &reply{Response: resp, waited: c.meter.TimeAnswer()}, &responseBody{in: resp.Body, left: maxResponse}
	if resp.Header.Get("Content-Encoding") == "gzip" && resp.ContentLength != 0 { // a configured header may ask for it
		body.in, body.err = gzip.NewReader(resp.Body)
	}
	progress := func() {
		c.limit.N, body.left = maxResponse, maxResponse
		r.waited = max(r.waited, c.meter.TimeAnswer())
	}
	switch {
	case resp.StatusCode >= http.StatusMultipleChoices:
		r.start, _ = io.ReadAll(io.LimitReader(body, keptBody)) // body keeps the error
	case call.api != nil:
		r.report = call.api.Confirm(&httpapi.Request{URL: req.URL, Header: req.Header, Body: call.body},
			httpapi.Response{Status: resp.StatusCode, Header: resp.Header, Body: body, Progress: progress, Redirected: call.redirected})
		if r.report.Outcome == httpapi.Unconfirmed && body.broken() && !c.meter.Connected() {
			return nil, body.err
		}
	}
	r.broken = body.broken()
	if !r.broken {
		r.waited = max(r.waited, c.meter.TimeAnswer())
	}
	return r, nil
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
