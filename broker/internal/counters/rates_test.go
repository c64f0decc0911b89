package counters

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// Rates cover the last 10, 60 and 600 seconds, or the time since the start.
func TestRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Rates{counters: &Set{}, now: time.Now}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = r.Run(ctx) }()
		check := func(when, want string) {
			t.Helper()
			synctest.Wait()
			if got := r.ApacheText(func(t Totals) int64 { return t.Stored }); got != want {
				t.Errorf("%s: %s, want %s", when, got, want)
			}
		}
		check("at once", "0.00 0.00 0.00")
		r.counters.Stored.Add(8)
		check("in the first second", "8.00 8.00 8.00")
		time.Sleep(4 * time.Second)
		check("after 4 s", "2.00 2.00 2.00")
		time.Sleep(76 * time.Second)
		r.counters.Stored.Add(600)
		check("after 80 s", "60.00 10.00 7.60")
		time.Sleep(time.Hour)
		check("after an idle hour", "0.00 0.00 0.00")
		if len(r.samples) != maxSamples {
			t.Errorf("%d samples", len(r.samples))
		}
	})
}

// Apache's tools subtract the totals of the last two midnights.
func TestDays(t *testing.T) {
	fixture.Slow(t)
	synctest.Test(t, func(t *testing.T) { // begins at midnight UTC
		r := Rates{counters: &Set{}, now: func() time.Time { return time.Now().UTC() }}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = r.Run(ctx) }()
		for day, want := range [][2]int64{{0, 0}, {1, 0}, {3, 1}, {6, 3}} {
			synctest.Sleep(12 * time.Hour)
			if last, previous := r.Midnights(); last.Stored != want[0] || previous.Stored != want[1] {
				t.Errorf("on day %d the midnights had %d and %d, want %d", day, last.Stored, previous.Stored, want)
			}
			r.counters.Stored.Add(int64(day + 1))
			time.Sleep(12 * time.Hour)
		}
	})
}
