package clock_test

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
)

const core = clock.UpstreamPrefix + "core"

// bootAfter switches a host off for a time. Its clock then shows the time of the shutdown.
func bootAfter(h *hostclock.Host, last *clock.Clock, off time.Duration) *clock.Clock {
	saved, shutdown := last.Read(), h.Now()
	time.Sleep(off)
	h.SetTo(shutdown.Add(time.Minute))
	c := h.Boot()
	c.Restore(saved)
	return c
}

func TestBootStaysResumedUntilItsClockIsSetOrIndependentlyConfirmed(t *testing.T) {
	for name, tt := range map[string]struct {
		event   func(*hostclock.Host, *clock.Clock)
		resumed bool
	}{
		"alone":            {func(*hostclock.Host, *clock.Clock) {}, true},
		"a small step":     {func(h *hostclock.Host, _ *clock.Clock) { h.SetTo(h.Now().Add(time.Second)) }, true},
		"a replica agrees": {func(h *hostclock.Host, c *clock.Clock) { c.Observe("replica 2", h.Now(), 0) }, true},
		"the core objects": {func(_ *hostclock.Host, c *clock.Clock) { c.Observe(core, time.Now(), 0) }, true},
		"the core agrees":  {func(h *hostclock.Host, c *clock.Clock) { c.Observe(core, h.Now(), 0) }, false},
		"set":              {func(h *hostclock.Host, _ *clock.Clock) { h.Set(0) }, false},
	} {
		onHost(t, func(t *testing.T, h *hostclock.Host) {
			c := bootAfter(h, h.Boot(), day)
			tt.event(h, c)
			restarted := h.Restart()
			restarted.Restore(c.Read())
			if first, second := c.Read().Best.Resumed, restarted.Read().Best.Resumed; first != tt.resumed || second != tt.resumed {
				t.Errorf("%s: resumed is %t, and %t after a restart", name, first, second)
			}
		})
	}
}

func TestOnlyAResumedBootTakesTheTimeOfItsOwnCore(t *testing.T) {
	for name, tt := range map[string]struct{ resumed, trusted bool }{"both": {true, true}, "another upstream": {true, false}, "a battery": {false, true}} {
		onHost(t, func(t *testing.T, h *hostclock.Host) {
			h.Set(-day)
			c := h.Boot()
			if tt.resumed {
				c = bootAfter(h, c, day)
			}
			c.Trust(core, tt.trusted)
			want, awaited := tt.resumed && tt.trusted, c.Awaits(core)
			c.Observe(core, time.Now(), 0)
			time.Sleep(2 * day) // without the core
			r := c.Read()
			if believed := time.Until(r.Core.At(r.Uptime)).Abs() < time.Second; believed != want || awaited != want || c.Awaits(core) {
				t.Errorf("%s: awaited %t, and then %+v", name, awaited, r)
			}
			if !r.BestTime().Equal(h.Now()) {
				t.Errorf("%s: ages go by %v", name, r.BestTime())
			}
		})
	}
}

func TestAResumedBootTakesNoTimeThatIsBeforeItsOwn(t *testing.T) {
	onHost(t, func(t *testing.T, h *hostclock.Host) {
		c := bootAfter(h, h.Boot(), time.Minute)
		c.Trust(core, true)
		c.Observe(core, time.Now().Add(-day), 0)
		if r := c.Read(); r.Core != (clock.Setting{}) || c.Fault().Ahead != day {
			t.Errorf("got %+v", r)
		}
	})
}

// A host runs for an hour in each of three boots, with a day off between them. Only the second is not set.
func TestTimeOffAroundAResumedBootCountsOnlyForEarlierMoments(t *testing.T) {
	onHost(t, func(t *testing.T, h *hostclock.Host) {
		h.Synchronize()
		c := h.Boot()
		w := clock.NewStopwatch(c, clock.State{})
		reboot := func() {
			time.Sleep(time.Hour)
			saved := w.State()
			c = bootAfter(h, c, day)
			w = clock.NewStopwatch(c, saved)
		}
		first, firstBoot := w.Now(), c.Read().Boot
		reboot()
		second, secondBoot, due := w.Now(), c.Read().Boot, h.Now().Add(5*time.Hour)
		reboot()
		h.Synchronize()
		time.Sleep(time.Hour)
		rounded := func(a clock.Age) clock.Age {
			return clock.Age{Certain: a.Certain.Round(time.Hour), Apparent: a.Apparent.Round(time.Hour), Longest: a.Longest.Round(time.Hour)}
		}
		const all = 3*time.Hour + 2*day
		if got := rounded(w.Since(first)); got != (clock.Age{Certain: all, Apparent: all, Longest: all}) {
			t.Errorf("the first boot has the age %+v", got)
		}
		if got := rounded(w.Since(second)); got != (clock.Age{Certain: 2 * time.Hour, Apparent: 2 * time.Hour, Longest: all - time.Hour}) {
			t.Errorf("the second boot has the age %+v", got)
		}
		if left, resumed := w.Left(secondBoot, due); !resumed || left.Round(time.Second) != 3*time.Hour {
			t.Errorf("%v are left of five hours", left)
		}
		if _, resumed := w.Left(firstBoot, due); resumed {
			t.Error("the first boot counts as resumed")
		}
	})
}
