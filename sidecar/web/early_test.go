package web

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const postLine = "POST /v1/topics/t/messages HTTP/1.1\r\nHost: x\r\n"

// serveWith runs an input in memory, and returns a function that connects to it, with TLS if it has that.
func serveWith(t *testing.T, in ingest.Options, o Options) (dial func() net.Conn) {
	network := memnet.New()
	l, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	o.Listeners = []net.Listener{l}
	d, ended := newDoor(t, in, o), make(chan error)
	go func() { ended <- d.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return func() net.Conn {
		conn, err := network.Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		if o.TLS != nil {
			return tls.Client(conn, &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the test's own certificate
		}
		return conn
	}
}

func TestClientThatWritesBeforeItReadsSeesEarlyErrors(t *testing.T) {
	fixture.Slow(t)
	cert, key := fixture.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	body := strings.Repeat("x", memnet.BufferSize+384<<10) // more than the network holds and the server reads by itself
	length := fmt.Sprintf("Content-Length: %d\r\n\r\n", len(body))
	framings := []string{length, "Expect: 100-continue\r\n" + length, fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", len(body))}
	users := ingest.Settings{Name: {Users: map[string]ingest.User{"camera": {Password: "secret"}}}}
	for status, tt := range map[int]struct {
		head     string
		settings ingest.Settings
		o        Options
	}{
		400: {head: postLine + "X-Sluice-Typo: 1\r\n"},
		401: {head: postLine, settings: users},
		403: {head: postLine + "Sec-Fetch-Site: cross-site\r\n"},
		404: {head: "POST /v1/logs HTTP/1.1\r\nHost: x\r\n"},
		413: {head: postLine, o: Options{MaxBody: 1000}},
		415: {head: postLine + "X-Sluice-Split: lines\r\nContent-Encoding: br\r\n"},
		417: {head: postLine + "Expect: miracles\r\n"},
		431: {head: postLine + "Cookie: " + body[:100<<10] + "\r\n"},
		503: {head: postLine, o: Options{Unavailable: func() error { return io.EOF }}},
	} {
		for _, tt.o.TLS = range []*tls.Config{nil, {Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}} {
			fixture.Bubble(t, func(t *testing.T) {
				dial := serveWith(t, ingest.Options{Settings: tt.settings}, tt.o)
				for _, framing := range framings {
					conn := dial()
					_, err := io.WriteString(conn, tt.head+framing+body)
					if got := nextStatus(conn); err != nil || got != status {
						t.Errorf("want %d with %q, TLS %t: %d, %v", status, framing, tt.o.TLS != nil, got, err)
					}
				}
			})
		}
	}
}

func TestRestOfARejectedBodyIsBounded(t *testing.T) {
	for name, tt := range map[string]struct {
		piece        int
		pause, lasts time.Duration
	}{
		"fast":    {1 << 20, 0, time.Second},
		"slow":    {1, time.Second, patience + 2*time.Second},
		"stalled": {1, 2 * httpguard.LingerSilence, 2 * httpguard.LingerSilence},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			conn, began, piece := serveWith(t, ingest.Options{}, Options{})(), time.Now(), make([]byte, tt.piece)
			sent, err := io.WriteString(conn, postLine+"Content-Length: 1000000000000\r\n\r\n")
			for ; err == nil; sent += len(piece) {
				time.Sleep(tt.pause)
				_, err = conn.Write(piece)
			}
			if took := time.Since(began); took > tt.lasts+tt.pause || sent > httpguard.LingerBytes+4*memnet.BufferSize {
				t.Errorf("%s: closed after %v and %d bytes", name, took, sent)
			}
		})
	}
}

func TestBodyWithoutALengthIsNotTakenForEmpty(t *testing.T) {
	const old = "POST /v1/topics/t/messages HTTP/1.0\r\n"
	for request, want := range map[string]int{
		old + "Content-Length: 1\r\n\r\nx":           200,
		old + "Content-Length: 0\r\n\r\n":            200,
		postLine + "Content-Length: 0\r\n\r\n":       200,
		postLine + "User-Agent: curl/8.14.1\r\n\r\n": 200,

		old + "\r\nx":      411,
		postLine + "\r\nx": 411,
		postLine + "\r\n":  411, // the body may be in a later packet
		postLine + "User-Agent: curl/8.14.1\r\nContent-Type: text/plain\r\n\r\nx":         411,
		"PUT /v1/topics/t/relay/_bulk HTTP/1.1\r\nHost: x\r\n\r\nx":                       411,
		"POST /v1/topics/t/replies/token HTTP/1.1\r\nHost: x\r\n\r\nx":                    411,
		old + "Connection: keep-alive\r\n\r\n" + strings.Repeat("x", 2*memnet.BufferSize): 411,
		old + "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n":                     411,
		postLine + "Content-Type: text/plain\r\n\r\nx":                                    411,
		postLine + "X-Sluice-Split: lines\r\n\r\nx":                                       411,
	} {
		fixture.Bubble(t, func(t *testing.T) {
			puts := 0
			conn := serveWith(t, ingest.Options{Engine: engine{put: func(ctx context.Context) (ingest.Stored, error) { puts++; return stores(ctx) }}}, Options{})()
			_, err := io.WriteString(conn, request)
			if got := nextStatus(conn); err != nil || got != want || (puts == 1) != (want == 200) {
				t.Errorf("%.90q: %d, %v, %d stored", request, got, err, puts)
			}
		})
	}
}

func TestOtherProtocolsAreCountedAndClosedAtOnce(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, send := serveInMemory(t, httpguard.MaxConnections, stores)
		send("<14>Mar  3 08:15:02 plc7 pump: running\n")
		if f := d.figures(); f.TurnedAway != 1 || f.Sources != 0 {
			t.Errorf("figures %+v", f)
		}
	})
}
