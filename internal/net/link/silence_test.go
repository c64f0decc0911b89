package link

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestPingsTakeATenthOfABudget(t *testing.T) {
	for _, tt := range []struct {
		budget             int64
		bytes, connections int
		want               time.Duration
	}{
		{0, 150, 5, 30 * time.Second},
		{0, 420, 1, time.Minute},
		{5e6, 150, 1, 30 * time.Second},
		{5e6, 150, 2, 52 * time.Second},
		{1e6, 150, 1, 130 * time.Second},
		{1, 150, 1000, 24 * time.Hour},
	} {
		l := New(Options{})
		l.SetDailyBudget(tt.budget)
		if got := l.PingInterval(tt.bytes, tt.connections); got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestOnlyASilentConnectionIsClosed(t *testing.T) {
	const server, other = "10.0.0.1:1", "10.0.0.2:1"
	// trickle has the server send a byte each second for two minutes.
	trickle := func(c net.Conn) {
		for range 120 {
			time.Sleep(time.Second)
			_, _ = c.Write([]byte{0})
		}
	}
	for name, tt := range map[string]struct {
		busy string // the server of another connection; "" for the watched connection itself
		want time.Duration
	}{
		"another server responds":       {other, 35 * time.Second},
		"its server responds elsewhere": {server, time.Minute},
		"a large response arrives":      {"", 155 * time.Second},
	} {
		fixture.Bubble(t, func(t *testing.T) {
			w := newWorld(t)
			w.serve(server, greet)
			w.serve(other, greet)
			l := w.link(nil)
			watched, err := dial(l, server)
			must(t, err)
			busy := watched
			if tt.busy != "" {
				busy, err = dial(l, tt.busy)
				must(t, err)
				go func() { _, _ = io.Copy(io.Discard, busy) }()
			}
			defer SocketOf(watched).ExpectResponse(30*time.Second, 5*time.Second)()
			go func() {
				began := time.Now()
				_, err := io.Copy(io.Discard, watched)
				if !errors.Is(err, errSilent) || time.Since(began) != tt.want {
					t.Errorf("%s: %v after %s, want %s", name, err, time.Since(began), tt.want)
				}
			}()
			trickle(busy)
			time.Sleep(time.Minute)
			l.Stop(io.ErrClosedPipe)
		})
	}
}
