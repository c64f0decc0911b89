//go:build interop

package destinations

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/test/harness"
)

const (
	roundTrip = 600 * time.Millisecond
	// largeBody separates joined requests from single ones and from probes, at which a cut would risk little.
	largeBody = 1 << 10
)

// A cut is the point of a request at which a link drops its connection.
type cut int

const (
	uncut          cut = iota
	beforeRequest      // the server gets nothing
	withinRequest      // the server gets half of the bytes
	beforeResponse     // the server has handled the request
	byClient           // the server has handled the request, and the link withholds the response until the client closes
)

// A slowLink passes on HTTP/1.1 requests and their responses unchanged. Each of them and each new connection takes a roundTrip.
type slowLink struct {
	server    string
	roundTrip time.Duration
	largeBody int64         // the least bytes of a large request
	cuts      map[int64]cut // by the number of the large request, from 1

	withholding atomic.Bool // a request has reached the cut byClient

	connections, requests, largeRequests atomic.Int64
}

func (l *slowLink) roundTrips() int64 { return l.connections.Load() + l.requests.Load() }

// start serves until the test ends, and returns the link's address.
func (l *slowLink) start(t *testing.T) string {
	t.Helper()
	address := harness.FreeAddr(t)
	l.startAt(t, address)
	return address
}

// startAt serves until the test ends or stop is called. stop returns when all connections are closed.
func (l *slowLink) startAt(t *testing.T, address string) (stop func()) {
	t.Helper()
	listener, err := harness.Listen(address)
	fixture.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	stop = func() {
		cancel()
		_ = listener.Close()
		running.Wait()
	}
	t.Cleanup(stop)
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { l.serve(ctx, client) })
		}
	})
	return stop
}

func (l *slowLink) serve(ctx context.Context, client net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = client.Close() })
	l.connections.Add(1)
	time.Sleep(l.roundTrip)
	server, err := net.Dial("tcp", l.server)
	if err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	for err == nil {
		err = l.exchange(client, server)
	}
}

// exchange passes on one request and its response. It returns net.ErrClosed for a cut.
func (l *slowLink) exchange(client, server net.Conn) error {
	req, request, err := captureRequest(client)
	if err != nil {
		return err
	}
	l.requests.Add(1)
	at := uncut
	if req.ContentLength >= l.largeBody {
		at = l.cuts[l.largeRequests.Add(1)]
	}
	time.Sleep(l.roundTrip / 2)
	switch at {
	case beforeRequest:
		return net.ErrClosed
	case withinRequest:
		_, _ = server.Write(request[:len(request)/2])
		return net.ErrClosed
	}
	_, _ = server.Write(request) // a server can respond before it has read everything
	response, err := captureResponse(server, req)
	if err != nil {
		return err
	}
	time.Sleep(l.roundTrip / 2)
	switch at {
	case beforeResponse:
		return net.ErrClosed
	case byClient:
		l.withholding.Store(true)
		_, _ = io.Copy(io.Discard, client)
		return net.ErrClosed
	}
	_, err = client.Write(response)
	return err
}

// captureRequest returns the next request and its bytes. The client must not pipeline.
func captureRequest(client io.Reader) (*http.Request, []byte, error) {
	var raw bytes.Buffer
	req, err := http.ReadRequest(bufio.NewReader(io.TeeReader(client, &raw)))
	if err != nil {
		return nil, nil, err
	}
	_, err = io.Copy(io.Discard, req.Body)
	return req, raw.Bytes(), err
}

func captureResponse(server io.Reader, req *http.Request) ([]byte, error) {
	var raw bytes.Buffer
	resp, err := http.ReadResponse(bufio.NewReader(io.TeeReader(server, &raw)), req)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return raw.Bytes(), err
}
