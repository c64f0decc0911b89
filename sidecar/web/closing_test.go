package web

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/ingest/ingesttest"
	"github.com/sluicemq/sluice/upstream/http/httpforward"
)

// slowEngine stores after a second, unless the request has ended by then.
func slowEngine() *ingesttest.Engine {
	e := &ingesttest.Engine{}
	e.Before(func(ctx context.Context, _ []message.Message) error {
		time.Sleep(time.Second)
		return ctx.Err()
	})
	return e
}

func TestRequestsOfAClientThatClosesAreStored(t *testing.T) {
	pair, err := tls.LoadX509KeyPair(fixture.Certificate(t))
	fixture.Must(t, err)
	const end = " HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx"
	for _, request := range []string{
		wholeRequest,
		requestHead + "Expect: 100-continue\r\n\r\nx",
		postLine + "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n",
		postLine + asBatch + "Content-Length: 12\r\n\r\n" + `{"body":"x"}`,
		"POST /v1/topics/t/messages?split=lines" + end,
		"POST /v1/topics/t/relay/write" + end,
	} {
		for _, config := range []*tls.Config{nil, {Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}} {
			for how, leave := range map[string]func(net.Conn) error{
				"close":      net.Conn.Close,
				"half-close": func(c net.Conn) error { return c.(interface{ CloseWrite() error }).CloseWrite() },
			} {
				fixture.Bubble(t, func(t *testing.T) {
					e := slowEngine()
					conn := serveWith(t, ingest.Options{Engine: e}, Options{TLS: config})()
					_, err := io.WriteString(conn, strings.Repeat(request, 3))
					fixture.Must(t, err)
					fixture.Must(t, leave(conn))
					time.Sleep(time.Minute)
					if got := ingesttest.Bodies(e.Stored()); !slices.Equal(got, []string{"x", "x", "x"}) {
						t.Errorf("%q, TLS %t, %s: stored %q", request, config != nil, how, got)
					}
				})
			}
		}
	}
}

func TestCutRequestIsNotStored(t *testing.T) {
	for name, request := range map[string]string{
		"part of a body":              postLine + "Content-Length: 2\r\n\r\nx",
		"no last chunk":               postLine + "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n",
		"a sidecar, which asks again": requestHead + httpforward.HeaderEdge + ": shop-1\r\n\r\nx",
	} {
		fixture.Bubble(t, func(t *testing.T) {
			e := slowEngine()
			conn := serveWith(t, ingest.Options{Engine: e}, Options{})()
			_, err := io.WriteString(conn, request)
			fixture.Must(t, err)
			fixture.Must(t, conn.Close())
			time.Sleep(time.Minute)
			if len(e.Stored()) > 0 {
				t.Errorf("%s: stored", name)
			}
		})
	}
}
