package clock_test

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
)

const (
	day   = 24 * time.Hour
	unset = -86 * 365 * day
)

// onHost runs a test under virtual time.
func onHost(t *testing.T, test func(t *testing.T, h *hostclock.Host)) {
	t.Helper()
	fixture.Bubble(t, func(t *testing.T) { test(t, new(hostclock.Host)) })
}

func TestOtherClocksConfirmOrContradict(t *testing.T) {
	for name, c := range map[string]struct {
		ahead     time.Duration
		others    []time.Duration
		confirmed bool
		fault     clock.Fault
	}{
		"alone":           {},
		"not set":         {ahead: unset, fault: clock.Fault{Unset: true}},
		"both not set":    {ahead: unset, others: []time.Duration{unset}, fault: clock.Fault{Unset: true}},
		"other not set":   {others: []time.Duration{unset}},
		"a little apart":  {ahead: 20 * time.Second, others: []time.Duration{0}, confirmed: true},
		"ahead":           {ahead: time.Hour, others: []time.Duration{0}, fault: clock.Fault{Ahead: time.Hour, Of: "a"}},
		"two against one": {others: []time.Duration{0, day}, confirmed: true},
		"two against two": {others: []time.Duration{0, day, day}, fault: clock.Fault{Ahead: -day, Of: "c"}},
	} {
		onHost(t, func(t *testing.T, h *hostclock.Host) {
			h.Set(c.ahead)
			own := h.Boot()
			for i, ahead := range c.others {
				own.Observe(string(rune('a'+i)), time.Now().Add(ahead), 0)
			}
			if got := own.Read().Wall.Confirmed; got != c.confirmed || own.Fault() != c.fault {
				t.Errorf("%s: confirmed %t, with %+v", name, got, own.Fault())
			}
		})
	}
}

func TestReplicasDoNotOutvoteAllUpstreams(t *testing.T) {
	onHost(t, func(t *testing.T, h *hostclock.Host) {
		h.Set(-day)
		c := h.Boot()
		c.Observe("replica 2", h.Now(), 0)
		c.Observe("upstream core", time.Now(), 0)
		if c.Read().Wall.Confirmed || c.Fault() != (clock.Fault{Ahead: -day, Of: "upstream core"}) {
			t.Errorf("got %+v", c.Fault())
		}
		c.Observe("upstream other", h.Now(), 0)
		if !c.Read().Wall.Confirmed {
			t.Errorf("with an upstream that agrees: %+v", c.Fault())
		}
	})
}

func TestTimeServiceOutranksAnUpstream(t *testing.T) {
	onHost(t, func(t *testing.T, h *hostclock.Host) {
		h.Synchronize()
		c := h.Boot()
		c.Observe("a", time.Now().Add(day), 0)
		c.Observe("b", time.Now().Add(day), 0)
		if !c.Read().Wall.Confirmed || c.Fault() != (clock.Fault{}) {
			t.Errorf("got %+v", c.Fault())
		}
	})
}

func TestStepAwayFromAConfirmedTimeIsNotFollowed(t *testing.T) {
	onHost(t, func(t *testing.T, h *hostclock.Host) {
		c := h.Boot()
		c.Observe("core", time.Now(), 0)
		h.Set(day)
		restarted := h.Restart()
		restarted.Restore(c.Read())
		for _, c := range []*clock.Clock{c, restarted} {
			if r := c.Read(); r.Wall.Confirmed || !r.BestTime().Equal(time.Now()) {
				t.Errorf("got %+v", r)
			}
		}
		if got := c.Fault(); got != (clock.Fault{Ahead: day, Of: "core"}) {
			t.Errorf("got %+v", got)
		}
		h.Set(0)
		if got := c.Fault(); got != (clock.Fault{}) {
			t.Errorf("after the step back: %+v", got)
		}
	})
}

func TestBootBehindTheSavedTimeIsAFaultUntilConfirmed(t *testing.T) {
	onHost(t, func(t *testing.T, h *hostclock.Host) {
		saved := h.Boot().Read()
		h.Set(-time.Hour)
		c := h.Boot()
		c.Restore(saved)
		if got := c.Fault(); got.Ahead != -time.Hour {
			t.Errorf("got %+v", got)
		}
		c.Observe("core", h.Now(), 0)
		if got := c.Fault(); got != (clock.Fault{}) {
			t.Errorf("after a confirmation: %+v", got)
		}
	})
}

// Each boot runs for an hour, and is followed by a day off.
func TestAgesOverSeveralBoots(t *testing.T) {
	const synchronized = 1
	for name, c := range map[string]struct {
		clocks            []time.Duration
		of                int           // the boot whose start is asked for
		certain, apparent time.Duration // without the running time
	}{
		"right":                {clocks: []time.Duration{0, 0}, apparent: day},
		"confirmed":            {clocks: []time.Duration{synchronized, synchronized}, certain: day, apparent: day},
		"at the last shutdown": {clocks: []time.Duration{0, -day}},
		"ahead":                {clocks: []time.Duration{synchronized, 9 * day}, apparent: 10 * day},
		"ahead in between":     {clocks: []time.Duration{0, 9 * day, 0}, apparent: 2 * day},
		"ahead at first":       {clocks: []time.Duration{9 * day, 0, 0}, apparent: day},
		"not set at first":     {clocks: []time.Duration{unset, synchronized}},
		"not set in between":   {clocks: []time.Duration{synchronized, unset, synchronized}, certain: 2 * day, apparent: 2 * day},
		"not set at last":      {clocks: []time.Duration{0, 0, unset}, apparent: day},
		"of a boot not set":    {clocks: []time.Duration{0, unset, 0}, of: 1},
		"of a boot far behind": {clocks: []time.Duration{0, -90 * day, 0}, of: 1, apparent: 2 * day},
		"of the present boot":  {clocks: []time.Duration{0, 9 * day}, of: 1},
	} {
		onHost(t, func(t *testing.T, h *hostclock.Host) {
			var saved clock.State
			var starts []time.Duration
			var got clock.Age
			for i, ahead := range c.clocks {
				h.Set(unset)
				w := clock.NewStopwatch(h.Boot(), saved)
				starts = append(starts, w.Now())
				h.Set(ahead)
				if ahead == synchronized {
					h.Synchronize()
				}
				time.Sleep(time.Hour)
				saved, got = w.State(), w.Since(starts[min(c.of, i)])
				time.Sleep(day)
			}
			running := time.Duration(len(c.clocks)-c.of) * time.Hour
			if got.Certain.Round(time.Second) != running+c.certain || got.Apparent.Round(time.Second) != running+c.apparent {
				t.Errorf("%s: got %+v", name, got)
			}
		})
	}
}

func TestRestartWithinABootGoesByTheMonotonicClock(t *testing.T) {
	onHost(t, func(t *testing.T, h *hostclock.Host) {
		saved := clock.NewStopwatch(h.Boot(), clock.State{}).State()
		time.Sleep(time.Hour)
		h.Set(9 * day)
		if got := clock.NewStopwatch(h.Restart(), saved).Since(saved.Running); got != (clock.Age{Certain: time.Hour, Apparent: time.Hour, Longest: time.Hour}) {
			t.Errorf("got %+v", got)
		}
	})
}
