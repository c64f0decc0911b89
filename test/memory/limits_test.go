//go:build system && !race

package memory

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/test/harness"
)

// What a sender sees, besides an error response.
const (
	accepted = "accepted"
	closed   = "closed"
)

// A limit is one of docs/contributing/limits.md that a single request can reach.
type limit struct {
	name     string
	value    int
	exceeded string                                     // a regular expression for what the sender sees
	try      func(t *testing.T, s server, n int) string // sends an input of size n, and returns what it saw
}

// load tries the limit's value, one more, and ten times as much.
func (l limit) load() load {
	return load{l.name, func(t *testing.T, s server) {
		if got := l.try(t, s, l.value); got != accepted {
			t.Errorf("%d: %.200s, want it accepted", l.value, got)
		}
		for _, n := range []int{l.value + 1, 10 * l.value} {
			if got := l.try(t, s, n); !regexp.MustCompile(l.exceeded).MatchString(got) {
				t.Errorf("%d: %.200s, want %s", n, got, l.exceeded)
			}
		}
	}}
}

func TestLimitsOfTheInputs(t *testing.T) {
	var loads []load
	for _, l := range slices.Concat(rocketMQLimits, httpLimits, mqttLimits, logLimits) {
		loads = append(loads, l.load())
	}
	checkLoads(t, startSidecar, loads...)
}

// dial returns a connection that stays open until the test ends.
func dial(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(harness.Patience))
	return conn
}

// send writes in the background, because the response to an oversized request comes before its end.
func send(t *testing.T, conn net.Conn, request []byte) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = conn.Write(request)
	}()
	t.Cleanup(func() { _ = conn.Close(); <-done })
}

// ended describes the error of a read.
func ended(err error) string {
	if os.IsTimeout(err) {
		return err.Error()
	}
	return closed
}

func xs(n int) string { return strings.Repeat("x", n) }

var logLimits = []limit{
	{"syslog line", 64 << 10, "^cut$", func(t *testing.T, s server, n int) string {
		const priority = "<14>"
		before := s.await(t, "syslog", func(ingest.DoorStatus) bool { return true })
		conn := dial(t, s.syslog)
		send(t, conn, []byte(priority+xs(n-len(priority))+"\n"))
		after := s.await(t, "syslog", func(in ingest.DoorStatus) bool { return in.Messages > before.Messages })
		if after.Figures.Dropped["cut"] > before.Figures.Dropped["cut"] {
			return "cut"
		}
		return accepted
	}},
	{"syslog connections", 256, closed, func(t *testing.T, s server, n int) string {
		return openAtOnce(t, s, "syslog", s.syslog, n)
	}},
	{"line in a file", 64 << 10, "^(2|10) messages$", func(t *testing.T, s server, n int) string {
		before := s.await(t, "tail", func(ingest.DoorStatus) bool { return true })
		name := fmt.Sprintf("%d.log", n)
		if err := os.WriteFile(filepath.Join(s.logs, name), []byte(name+xs(n-len(name))+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		after := s.await(t, "tail", func(in ingest.DoorStatus) bool { return in.Bytes == before.Bytes+int64(n) })
		if pieces := after.Messages - before.Messages; pieces > 1 {
			return fmt.Sprint(pieces, " messages")
		}
		return accepted
	}},
}

// openAtOnce opens n connections to an input, reports whether it rejects any, and closes them.
func openAtOnce(t *testing.T, s server, name, address string, n int) string {
	before := s.await(t, name, func(in ingest.DoorStatus) bool { return in.Figures.Sources == 0 }).Figures.TurnedAway
	conns := make([]net.Conn, n)
	for i := range conns {
		conns[i] = dial(t, address)
	}
	in := s.await(t, name, func(in ingest.DoorStatus) bool { return in.Figures.Sources+in.Figures.TurnedAway-before >= int64(n) })
	for _, conn := range conns {
		_ = conn.Close()
	}
	if in.Figures.TurnedAway > before {
		return closed
	}
	return accepted
}

// Fifty clients of each input send far above a limit of one message a second.
func TestSendersOverARateLimit(t *testing.T) {
	const clients, size = 50, 60_000
	overRate := func(name, want string, try func(*testing.T, server) string) load {
		return load{name, func(t *testing.T, s server) {
			limited := 0
			for range clients {
				if got := try(t, s); strings.HasPrefix(got, want) {
					limited++
				} else if got != accepted {
					t.Fatalf("got %s, want %s", got, want)
				}
			}
			if limited == 0 {
				t.Error("all were accepted")
			}
		}}
	}
	// The inputs without a negative response stop reading, and store what the rate allows.
	blocked := func(name string, address func(server) string, greeting func(i int) []byte, message []byte) load {
		return load{name, func(t *testing.T, s server) {
			flood := bytes.Repeat(message, 200)
			parallel(t, address(s), clients, func(i int, conn net.Conn) error {
				_ = conn.SetDeadline(time.Now().Add(time.Second))
				if _, err := io.Copy(conn, io.MultiReader(bytes.NewReader(greeting(i)), bytes.NewReader(flood))); !os.IsTimeout(err) {
					return fmt.Errorf("the client was not blocked: %w", err)
				}
				return nil
			})
			s.await(t, name, func(in ingest.DoorStatus) bool { return in.Messages > 0 && in.Figures.AllDropped() == 0 })
		}}
	}
	checkLoads(t, func(t *testing.T) server { return startSidecarWith(t, 1, "{messages: 1}") },
		overRate("rocketmq", "code 2:", func(t *testing.T, s server) string { return sendOne(t, s, sendHeader("t"), make([]byte, size)) }),
		overRate("http", "429", func(t *testing.T, s server) string { return post(t, s, "", "", make([]byte, size)) }),
		blocked("syslog", func(s server) string { return s.syslog }, func(int) []byte { return nil }, []byte("<14>"+xs(size)+"\n")),
		blocked("mqtt", func(s server) string { return s.mqtt }, func(i int) []byte { return connect5(fmt.Sprint(i)) }, publish5("t", nil, size)),
	)
}
