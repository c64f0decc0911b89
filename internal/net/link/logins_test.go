package link

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sockets"
)

var errPassword = errors.New("wrong password")

// failLogins tries a login of some bytes each second, and returns when one was last let through.
func failLogins(t *testing.T, l *Link, address string, bytes int, d time.Duration) (last time.Time) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		c, err := dial(l, address)
		if err == nil {
			_, _ = c.Write(make([]byte, bytes))
			_ = c.Close()
			last, err = time.Now(), errPassword
		}
		if !errors.Is(err, errPassword) {
			t.Fatalf("the error hides the cause: %v", err)
		}
		l.Rejected(address, err)
	}
	return last
}

func rejectingWorld(t *testing.T) *Link {
	w := newWorld(t)
	for _, address := range []string{"10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"} {
		w.serve(address, greet)
	}
	return w.link(nil)
}

func TestRejectedLoginsCostLittle(t *testing.T) {
	fixture.Slow(t)
	for _, bytes := range []int{100, 6 << 10, 30 << 10} {
		fixture.Bubble(t, func(t *testing.T) {
			l := rejectingWorld(t)
			last := failLogins(t, l, "10.0.0.1:1", bytes, 24*time.Hour)
			if l.Bytes() > 500_000 || time.Since(last) > 6*time.Hour {
				t.Errorf("logins of %d bytes took %d in a day; the last was %s ago", bytes, l.Bytes(), time.Since(last))
			}
		})
	}
}

func TestBriefRejectionEndsSoon(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		l := rejectingWorld(t)
		for range 2 { // an accepted login resets the back-off
			failLogins(t, l, "10.0.0.1:1", 6<<10, 20*time.Second)
			time.Sleep(15 * time.Second)
			must(t, visit(l, "10.0.0.1:1"))
			l.Accepted("10.0.0.1:1")
			time.Sleep(time.Hour)
		}
	})
}

func TestBackOffSparesServersThatWork(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const bad, good, names = "10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"
		l := rejectingWorld(t)
		l.Accepted(good)
		failLogins(t, l, bad, 6<<10, time.Hour)
		l.RetryNow()
		failLogins(t, l, bad, 6<<10, time.Second)
		wantError(t, visit(l, bad), "wrong password (attempts are")

		kept, err := dial(l, good)
		must(t, err)
		closed, err := dial(l, names) // other servers get their chance
		must(t, err)
		wantError(t, visit(l, names), "wrong password")
		if _, err := io.ReadAll(closed); !errors.Is(err, errPassword) {
			t.Errorf("the connection to a server that accepted no login ended with %v", err)
		}
		wantError(t, visit(l, "10.0.0.4:1"), "wrong password")
		must(t, hearGreeting(kept))
		must(t, visit(l, good))

		l.Revoked(good, errPassword)
		wantError(t, visit(l, good), "wrong password")
		l.Accepted(good)
		must(t, visit(l, bad))
	})
}

// oneAddress is a tunnel that leads everything to one server.
type oneAddress struct{ sockets.Network }

func (n oneAddress) Dial(ctx context.Context, _ string) (net.Conn, error) {
	return n.Network.Dial(ctx, "10.0.0.1:1")
}

func TestBackOffKnowsTheServersBehindATunnel(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve("10.0.0.1:1", greet)
		l := New(Options{Network: w.edge, Tunnel: func(below sockets.Network) sockets.Network { return oneAddress{below} }})
		kept, err := dial(l, "127.0.0.1:2")
		must(t, err)
		defer func() { _ = kept.Close() }()
		l.Accepted("127.0.0.1:2")
		failLogins(t, l, "127.0.0.1:3", 6<<10, time.Hour)
		if must(t, hearGreeting(kept)); l.Bytes() < 6<<10 || l.Bytes() > 200<<10 {
			t.Errorf("counted %d bytes", l.Bytes())
		}
	})
}
