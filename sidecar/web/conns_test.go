package web

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

const (
	requestHead  = "POST /v1/topics/t/messages HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n"
	wholeRequest = requestHead + "\r\nx"
)

// serveInMemory runs an input with a connection limit, and returns a function that connects and sends text.
func serveInMemory(t *testing.T, limit int, put func(context.Context) (ingest.Stored, error)) (*Door, func(text string) net.Conn) {
	network := memnet.New()
	l, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := newDoor(t, ingest.Options{Engine: engine{put: put}}, Options{Listeners: []net.Listener{l}})
	d.conns.Limit = limit
	ended := make(chan error)
	go func() { ended <- d.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second) // net/http lingers on a connection whose body it has not read
	})
	return d, func(text string) net.Conn {
		conn, err := network.Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		_, _ = io.WriteString(conn, text)
		synctest.Wait()
		return conn
	}
}

// nextStatus returns the status of the next response, or 0 if the connection ends without one.
func nextStatus(conn net.Conn) int {
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return 0
	}
	_ = response.Body.Close()
	return response.StatusCode
}

func TestSilentConnectionsTakeNoSlot(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		_, send := serveInMemory(t, 1, stores)
		silent, began := send(""), time.Now()
		if status := nextStatus(send(wholeRequest)); status != http.StatusOK || time.Since(began) != 0 {
			t.Errorf("%d after %v", status, time.Since(began))
		}
		if nextStatus(silent) != 0 || time.Since(began) != httpguard.HeaderTimeout {
			t.Errorf("the silent connection ended after %v", time.Since(began))
		}
	})
}

func TestStalledConnectionYieldsItsSlot(t *testing.T) {
	for name, sent := range map[string]string{"idle": wholeRequest, "in headers": requestHead, "in the body": requestHead + "\r\n"} {
		fixture.Bubble(t, func(t *testing.T) {
			_, send := serveInMemory(t, 1, stores)
			stalled, began := send(sent), time.Now()
			status := nextStatus(send(wholeRequest))
			if _, _ = io.Copy(io.Discard, stalled); status != http.StatusOK || time.Since(began) != httpguard.EvictAfter {
				t.Errorf("%s: %d after %v", name, status, time.Since(began))
			}
		})
	}
}

func TestCompleteRequestsKeepTheirSlots(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		_, send := serveInMemory(t, 2, func(ctx context.Context) (ingest.Stored, error) { time.Sleep(3 * time.Second); return stores(ctx) })
		began := time.Now()
		for i, conn := range []net.Conn{send(wholeRequest), send(wholeRequest), send(wholeRequest)} {
			if status := nextStatus(conn); status != http.StatusOK || (time.Since(began) >= 6*time.Second) != (i == 2) {
				t.Errorf("request %d: %d after %v", i, status, time.Since(began))
			}
		}
	})
}

func TestLargeHeadersShareALimit(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		d, send := serveInMemory(t, httpguard.MaxConnections, stores)
		large := requestHead + "Cookie: " + strings.Repeat("x", 60<<10)
		for range 100 {
			send(large)
		}
		if open, used := d.conns.Usage(); used > httpguard.SharedHeaders || used < httpguard.SharedHeaders/2 || open == 100 {
			t.Errorf("%d connections hold %d bytes", open, used)
		}
		if status := nextStatus(send(wholeRequest)); status != http.StatusOK {
			t.Errorf("an ordinary request: %d", status)
		}
		time.Sleep(httpguard.HeaderTimeout + time.Second)
		if status := nextStatus(send(large + "\r\n\r\nx")); status != http.StatusOK {
			t.Errorf("large headers alone: %d", status)
		}
		synctest.Wait()
		if _, used := d.conns.Usage(); used != 0 {
			t.Errorf("%d bytes stay charged", used)
		}
		many := requestHead + "X-" + strings.Join(numberedLines(httpguard.MaxHeaderFields), ": 1\r\nX-") + ": 1\r\n\r\nx"
		if status := nextStatus(send(many)); status != http.StatusRequestHeaderFieldsTooLarge {
			t.Errorf("many fields: %d", status)
		}
	})
}

func TestLateBodyGetsARetryableStatus(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		_, send := serveInMemory(t, httpguard.MaxConnections, stores)
		if status := nextStatus(send(requestHead + "\r\n")); status != http.StatusTooManyRequests {
			t.Errorf("status %d", status)
		}
	})
}
