package lanes

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/upstream/streams"
)

// narrow runs f with 100 kB/s, once by the rate limit and once by the network.
func narrow(t *testing.T, f func(*testing.T, *site)) {
	t.Run("limited", func(t *testing.T) {
		simulate(t, func(t *testing.T, s *site) { s.limit(Profile{Rate: 100_000}); f(t, s) })
	})
	t.Run("slow", func(t *testing.T) {
		simulate(t, func(t *testing.T, s *site) { s.core.bandwidth = 100_000; f(t, s) })
	})
}

func TestPriorityThenWeight(t *testing.T) {
	fixture.Slow(t)
	narrow(t, func(t *testing.T, s *site) {
		s.policies = map[string]streams.Policy{"heavy": {Priority: 1, Weight: 3}, "light": {Priority: 1}}
		s.start()
		s.offline(func() { s.put("low", "", 3000); s.put("light", "", 6000); s.put("heavy", "", 14000) })
		pass(8 * time.Second)
		heavy, light, low := len(s.core.of("heavy")), len(s.core.of("light")), len(s.core.of("low"))
		pass(20 * time.Second)
		within(t, "heavy, of 10000", len(s.core.of("heavy"))-heavy, 6000, 8500)
		within(t, "light, of 10000", len(s.core.of("light"))-light, 1500, 3500)
		want(t, "low", len(s.core.of("low"))-low, 0)
	})
}

func TestLiveDataPassesTheBacklogsOfOthers(t *testing.T) {
	narrow(t, func(t *testing.T, s *site) {
		s.policies["bulk"] = streams.Policy{Priority: 9}
		s.start()
		s.offline(func() { s.put("bulk", "", 6000) })
		for range 50 {
			s.put("live", "", 3)
			pass(100 * time.Millisecond)
		}
		within(t, "backlog", s.lane("bulk").Backlog, 2000, 4000)
		s.drained()
		within(t, "age of live data", oldest(s.core.of("live")), 0, time.Second)
	})
}

func TestLiveDataDoesNotWaitForTheDebtsOfOthers(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.limit(Profile{Rate: 10_000})
		s.start()
		s.offline(func() { s.put("bulk", "", 500) })
		s.core.locked(func() { s.core.wire += 1 << 20 }) // a large message
		pass(time.Second)
		before := len(s.core.of("bulk"))
		for range 20 {
			s.put("live", "", 1)
			pass(500 * time.Millisecond)
		}
		want(t, "live messages", len(s.core.of("live")), 20)
		want(t, "bulk", len(s.core.of("bulk")), before)
	})
}

func TestNewTrafficDoesNotStarveTheBacklog(t *testing.T) {
	fixture.Slow(t)
	narrow(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.OrderNone}
		s.start()
		s.offline(func() { s.put("t", "old", 6000) })
		before := len(s.core.of("t", "old"))
		for range 50 {
			s.put("t", "new", 120)
			pass(200 * time.Millisecond)
		}
		within(t, "old, of 5000", len(s.core.of("t", "old"))-before, 2500, 4000)
		within(t, "new, of 5000", len(s.core.of("t", "new")), 1000, 2400)
	})
}

func TestRateLimitAndProfiles(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.limit(Profile{Rate: 10_000})
		s.start()
		for i := range 20 {
			s.put(fmt.Sprint("t", i), "", 200)
		}
		pass(30 * time.Second)
		within(t, "bytes in 30 s", int(s.core.seen().wire), 285_000, 315_000)
		want(t, "state", s.lane("t0").State, Throttled)
		want(t, "an unknown profile is refused", errors.Is(s.SetProfile("core", "lte"), ErrUnknown), true)
		s.must(s.SetProfile("core", "free"))
		pass(time.Second)
		want(t, "messages", s.core.seen().stored, 4000)
		s.stop()
		s.start()
		s.reload()
		want(t, "profile after restart and reload", s.Status().Upstreams[0].Profile, "free")
		s.tune(func(u *Upstream) { u.Profile, u.Profiles = "lte", map[string]Profile{"free": {}, "lte": {}} })
		s.reload()
		want(t, "profile that is newly configured", s.Status().Upstreams[0].Profile, "lte")
	})
}

func TestUsedUpBudgetSurvivesAPowerCutAndEndsWithTheDay(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.limit(Profile{DailyBudget: 200_000})
		s.fragile()
		s.start()
		s.offline(func() { s.put("bulk", "", 1200) })
		pass(time.Minute)
		within(t, "messages of the backlog, which leaves a share", s.core.seen().stored, 700, 720)
		for range 40 {
			s.put("live", "", 10)
			pass(time.Second)
		}
		want(t, "all messages", s.core.seen().stored, 1000)
		s.powerCut(1, day-5*time.Minute)
		pass(time.Minute)
		want(t, "bytes after a power cut", s.core.seen().wire, 200_000)
		want(t, "state", s.lane("live").State, Throttled)
		pass(5 * time.Minute)
		want(t, "messages on the next day", s.core.seen().stored, 1600)
	})
}

func TestAWrongClockGivesNoBudgetBack(t *testing.T) {
	const now = 1_800_000_000
	for _, c := range []struct{ saved, opened, used int64 }{
		{now, now + 60, 7}, {now, now + 86400, 0}, {now, 5, 7}, {5, now, 7}, {now, now - 86400, 7},
	} {
		simulate(t, func(t *testing.T, s *site) {
			file := state.NewFileWithDir(s.fs, filepath.Join(s.dir, "link.json"), nil)
			s.must(file.Save(state.JSON(page{Used: map[string]int64{"p": 7}, Elapsed: 3600, Wall: c.saved})))
			wall := clock.New(clock.Options{Wall: func() time.Time { return time.Unix(c.opened, 0) }})
			used, _ := openLedger(file, wall, slog.New(slog.DiscardHandler)).today("p")
			want(t, fmt.Sprint(c), used, c.used)
		})
	}
}

func TestOnlyTheFirstStepAfterABootRenewsABudget(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		var host hostclock.Host
		open := func(c *clock.Clock) *ledger {
			return openLedger(state.NewFileWithDir(s.fs, filepath.Join(s.dir, "link.json"), nil), c, slog.New(slog.DiscardHandler))
		}
		step := func(d *ledger, ahead time.Duration, wantUsed int64) {
			d.add("p", 1)
			d.cover("p", 0)
			host.Set(ahead)
			used, _ := d.today("p")
			want(t, fmt.Sprint("used after a step to ", ahead), used, wantUsed)
			d.settle()
		}
		step(open(host.Boot()), 3*day, 1)
		d := open(host.Boot())
		step(d, 3*day, 2)
		step(d, 6*day, 0)
		step(d, 0, 1)
		step(d, 9*day, 2)
		step(open(host.Restart()), 12*day, 3)
	})
}
