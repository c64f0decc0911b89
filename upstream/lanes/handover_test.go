package lanes

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/streams"
)

// located is a sender that names its destination.
type located struct {
	*far
	destination string
}

func (l located) Features() forward.Features { return forward.Features{Destination: l.destination} }

// only returns settings with one upstream, which leads to f.
func only(name string, f *far, destination string) Settings {
	u := Upstream{Name: name, Sender: located{f, destination}, FreshShare: 0.3, Backoff: forward.Backoff{Random: func() float64 { return 0.5 }}}
	return Settings{[]lanerule.Rule{{Topics: []string{"*"}, Upstream: name}}, map[string]Upstream{name: u}}
}

// wantSent checks the messages that f was sent, duplicates included.
func (f *far) wantSent(n int) {
	f.t.Helper()
	want(f.t, "messages on the wire", int(f.seen().wire)/bodyBytes, n)
}

func TestRenameContinuesWhereTheOldNameStopped(t *testing.T) {
	for name, change := range map[string]func(*site){
		"reload":  (*site).reload,
		"restart": func(s *site) { s.stop(); s.start() },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *site) {
				s.settings = only("core", s.core, "a")
				s.start()
				s.put("t", "", 3)
				s.drained()
				s.core.behave(refusing)
				s.put("t", "", 5)
				s.settings = only("central", s.core, "a")
				change(s)
				s.core.behave(nil)
				s.put("t", "", 1, origin.PropertyFrom, "core") // from a downlink of the old name
				s.drained()
				s.core.wantSent(8)
				s.wantOrphans("[]")
			})
		})
	}
}

func TestRenameWaitsForBatchesInFlightAndKeepsTheBudget(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.bandwidth = 10_000
		limited := func(name string) {
			s.settings = only(name, s.core, "a")
			u := s.settings.Upstreams[name]
			u.Profiles = map[string]Profile{DefaultProfile: {DailyBudget: 1 << 20}}
			s.settings.Upstreams[name] = u
		}
		limited("core")
		s.start()
		s.put("t", "", 200)
		pass(time.Second)
		limited("central")
		s.reload()
		s.drained()
		s.core.wantSent(200)
		want(t, "used budget", s.Status().Upstreams[0].UsedToday, 200*bodyBytes)
	})
}

func TestAnotherDestinationIsNoRename(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.settings = only("core", s.core, "a")
		s.stuck()
		next := only("central", newFar(t), "b")
		want(t, "rejected", s.Check(next) != nil, true)
		want(t, "messages that the new lane would begin with", s.Forecast(next).Resent["central"], 8)
	})
}

func TestTransferUnderTrafficAndItsRollBack(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		before, next := only("core", s.core, "a"), newFar(t)
		step := func() { s.put("t", "", 10); s.drained() }
		s.settings = before
		s.start()
		step()
		_, err := s.Transfer("core", "central")
		s.must(err)
		step()
		s.stop() // the transfer is durable
		s.start()
		s.settings = only("central", next, "b")
		s.reload()
		step()
		next.behave(refusing)
		s.put("t", "", 5)
		s.RollBack(before)
		step()
		s.core.wantSent(35)
		next.wantSent(10)
		s.wantOrphans("[]")
	})
}

func TestRollBackAfterATransferToARunningLaneSendsNothingOld(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.add("spare")
		s.settings.Rules = append(s.settings.Rules, lanerule.Rule{Topics: []string{"*"}, Upstream: "spare"})
		both := s.settings
		s.start()
		s.put("t", "", 10)
		s.drained()
		_, err := s.Transfer("core", "spare")
		s.must(err)
		s.settings = Settings{both.Rules[1:], map[string]Upstream{"spare": both.Upstreams["spare"]}}
		s.reload()
		s.wantOrphans("[]")
		s.RollBack(both)
		s.put("t", "", 1)
		s.drained()
		s.core.wantSent(11)
	})
}

func TestRollBackRemovesOnlyTheCursorsThatTheReloadAdded(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.core.behave(refusing)
		s.start()
		s.put("orphaned", "", 2)
		s.put("t", "", 3)
		s.settings.Rules = []lanerule.Rule{{Topics: []string{"t"}, Upstream: "core"}}
		s.reload()
		good := Settings{s.settings.Rules, map[string]Upstream{"core": s.settings.Upstreams["core"]}}
		s.add("added").behave(refusing)
		s.settings.Rules = []lanerule.Rule{{Topics: []string{"t", "orphaned"}, Upstream: "core"}, {Topics: []string{"t", "new"}, Upstream: "added"}}
		s.reload()
		s.put("new", "", 4) // no other lane has it
		s.RollBack(good)
		s.wantOrphans("[{added new 4} {core orphaned 2}]")
	})
}

func TestAFilterIsRememberedAcrossRestarts(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.alarmsToSpare()
		s.stop()
		s.settings.Rules[1].Filter = ""
		s.start()
		_, err := s.Transfer("core", "spare")
		want(t, "rejected", err != nil, true)
	})
}

func TestAFilterAddedAfterATransferKeepsTheBacklog(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.stuck()
		_, err := s.Transfer("core", "spare")
		s.must(err)
		s.add("spare")
		s.settings.Rules = append(s.settings.Rules, lanerule.Rule{Topics: []string{"t"}, Upstream: "spare", Filter: "k = 'alarm'"})
		s.reload()
		s.settings.Rules = s.settings.Rules[1:]
		delete(s.settings.Upstreams, "core")
		want(t, "rejected", s.Check(s.settings) != nil, true)
	})
}

func TestPowerCutAtEveryStepOfARename(t *testing.T) {
	fixture.Slow(t)
	simulate(t, func(t *testing.T, s *site) {
		s.policies["t"] = streams.Policy{Order: streams.OrderNone}
		s.core.bandwidth = 20_000
		s.settings = only("core", s.core, "a")
		disk := s.fragile()
		s.start()
		s.offline(func() { s.put("t", "old", 600) })
		s.put("t", "new", 5)
		pass(time.Second)
		s.core.behave(refusing)
		pass(5 * time.Second) // the cursors are saved
		want(t, "messages that have overtaken", len(s.core.of("t", "new")), 5)
		waiting := 605 - s.core.seen().stored

		var mu sync.Mutex
		var images []string
		dir := t.TempDir()
		cut := func(faultfs.Op) *faultfs.Fault {
			mu.Lock()
			defer mu.Unlock()
			images = append(images, filepath.Join(dir, fmt.Sprint(len(images))))
			if err := disk.Crash(rand.New(rand.NewPCG(uint64(len(images)), 0)), images[len(images)-1]); err != nil {
				t.Error(err)
			}
			return nil
		}
		disk.SetHook(cut)
		s.settings = only("central", s.core, "a")
		s.reload()
		disk.SetHook(nil)
		cut(faultfs.Op{})
		within(t, "cuts", len(images), 10, 1000)
		for i, image := range images {
			s.stop()
			after := newFar(t)
			s.dir, s.settings = image, only([]string{"central", "core"}[i%2], after, "a") // or with the last good configuration
			s.fragile()
			s.start()
			s.drained()
			after.wantSent(waiting)
			s.wantOrphans("[]")
		}
	})
}

// both returns the upstreams and rules of a and b.
func both(a, b Settings) Settings {
	all := Settings{slices.Concat(a.Rules, b.Rules), maps.Clone(a.Upstreams)}
	maps.Copy(all.Upstreams, b.Upstreams)
	return all
}

func TestRenameWhileTheOldNameIsUsedForSomethingElse(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.settings = only("core", s.core, "a")
		s.start()
		s.put("t", "", 10)
		s.drained()
		s.settings = both(only("legacy", s.core, "a"), only("core", newFar(t), "b"))
		s.settings.Rules[1].Topics = []string{"u"}
		s.reload()
		s.drained()
		s.core.wantSent(10)
		s.wantOrphans("[]")
	})
}

// stuckLetters is a dead-letter store that cannot transfer.
type stuckLetters struct{ Letters }

func (stuckLetters) Transfer(string, string) error { return syscall.EIO }

func TestAFailedHandoverLeavesAnOrphanAndSendsNothingOld(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		s.settings = only("core", s.core, "a")
		s.start()
		s.put("t", "", 10)
		s.drained()
		s.o.Letters = stuckLetters{s.o.Letters}
		s.settings = only("central", s.core, "a")
		s.reload()
		s.put("t", "", 1)
		s.drained()
		s.core.wantSent(11)
		s.wantOrphans("[{core t 0}]") // it was drained, so the later message is not owed to it
	})
}

func TestTransferBetweenLanesWithTheSameFilter(t *testing.T) {
	for _, change := range []func(*site){(*site).reload, func(s *site) { s.stop(); s.start() }} {
		simulate(t, func(t *testing.T, s *site) {
			old, heir := only("core", s.core, "a"), only("heir", newFar(t), "b")
			old.Rules[0].Filter, heir.Rules[0].Filter = "k = 'x'", "k = 'x'"
			s.settings = both(old, heir)
			s.core.behave(refusing)
			s.start()
			s.put("t", "x", 10)
			_, err := s.Transfer("core", "heir")
			s.must(err)
			s.settings = heir
			change(s)
			s.wantOrphans("[]")
		})
	}
}

func TestRollBackDuringAPlanLeavesNoOrphan(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		before := Settings{s.settings.Rules, maps.Clone(s.settings.Upstreams)}
		s.start()
		s.put("t", "", 1)
		s.add("added")
		s.settings.Rules = append(s.settings.Rules, lanerule.Rule{Topics: []string{"*"}, Upstream: "added"})
		s.reload()
		s.drained()

		f := s.forwarder("added", s.spool.Queue("t", 0))
		f.lock()
		f.followLocked(f.lane.route.Load())
		go s.RollBack(before)
		pass(time.Minute)
		err := f.prepareLocked(t.Context())
		f.unlock()
		s.must(err)
		pass(time.Minute)
		s.wantOrphans("[]")
	})
}

func TestQueueThatIsMadeDuringARollBackLeavesNoOrphan(t *testing.T) {
	simulate(t, func(t *testing.T, s *site) {
		before := Settings{s.settings.Rules, maps.Clone(s.settings.Upstreams)}
		s.start()
		s.add("added").behave(silent)
		s.settings.Rules = append(s.settings.Rules, lanerule.Rule{Topics: []string{"*"}, Upstream: "added"})
		s.reload()
		s.put("t", "", 1)

		go s.RollBack(before)
		pass(drainPeriod / 2)
		want(t, "readers while it waits for the batch", len(s.Readers("new")), 2)
		_, err := s.spool.Cursor("added", s.spool.Queue("new", 0), 0)
		s.must(err)
		pass(time.Minute)
		s.wantOrphans("[]")
	})
}
