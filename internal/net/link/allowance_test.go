package link

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestAllowanceFollowsTheServer(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		a := NewAllowance[string](timeout)
		want := func(sender string, seconds time.Duration) {
			t.Helper()
			if got := a.For(sender); got != seconds*time.Second {
				t.Fatalf("%s gets %s, want %d s", sender, got, seconds)
			}
		}
		for _, seconds := range []time.Duration{10, 30, 90, 270, 300, 300} {
			want("first", seconds)
			a.Exceeded("first", a.For("first"))
			want("other", min(3*seconds, 300))
			a.Answered("other", 0)
			want("other", 10)
		}
		a.Answered("first", time.Second) // the link was at fault
		want("first", 10)

		a.Answered("first", 70*time.Second)
		a.Answered("other", time.Second)
		time.Sleep(24 * time.Hour)
		want("other", 140)
		a.Answered("other", time.Second)
		want("first", 10)
	})
}

func TestOnlyAReceivedRequestGetsMoreTime(t *testing.T) {
	const size = 100
	for _, c := range []struct {
		received       int
		open, exceeded time.Duration
	}{{size, time.Minute, time.Minute}, {0, timeout, 0}} {
		fixture.Bubble(t, func(t *testing.T) {
			m := NewMeter(timeout)
			conn := peer(t, m, size, c.received)
			m.Allow(time.Minute)
			m.Begin(size)
			defer m.End(size)
			go func() { _, _ = conn.Write(make([]byte, size)) }()
			if got := closedAfter(m); got != c.open || m.Exceeded() != c.exceeded {
				t.Errorf("%+v: closed after %s, exceeded %s", c, got, m.Exceeded())
			}
		})
	}
}
