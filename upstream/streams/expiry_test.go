package streams

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

const weekend = 72 * time.Hour

func onHost(t *testing.T, u setup, test func(*testing.T, *site, *hostclock.Host)) {
	fixture.Bubble(t, func(t *testing.T) {
		host := new(hostclock.Host)
		u.store.Clock = host.Boot()
		test(t, start(t, u), host)
	})
}

// reboot starts the site again at once, with a clock that is ahead.
func (s *site) reboot(host *hostclock.Host, ahead time.Duration) *site {
	s.stop()
	host.Set(ahead)
	s.setup.store.Clock = host.Boot()
	return s.restart()
}

// wantRevived compares the revived ranges of topic t with texts such as "0-5", and reads them.
func (s *site) wantRevived(want ...string) {
	s.t.Helper()
	var got []string
	for _, due := range s.Revived(s.queue("t")) {
		bodies, _ := s.read("t", due.From)
		got = append(got, fmt.Sprintf("%d-%d", s.queue("t").Max()-int64(len(bodies)), due.To))
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("revived are %q, want %q", got, want)
	}
}

func TestAgeSurvivesACrashBeforeItsSave(t *testing.T) {
	for name, tt := range map[string]struct {
		next  func(*hostclock.Host) *clock.Clock
		ahead time.Duration
		want  clock.Age
	}{
		"restart":         {(*hostclock.Host).Restart, 0, clock.Age{Certain: 6 * time.Second, Apparent: 6 * time.Second}},
		"restart, a step": {(*hostclock.Host).Restart, weekend, clock.Age{Certain: 6 * time.Second, Apparent: 6 * time.Second}},
		"reboot":          {(*hostclock.Host).Boot, weekend, clock.Age{Apparent: weekend + 6*time.Second}},
	} {
		var u setup
		disk := onFaultFS(t, &u)
		onHost(t, u, func(t *testing.T, s *site, host *hostclock.Host) {
			pass(time.Minute)
			for range 3 {
				s.put("t", 1, 1)
				pass(2 * time.Second)
			}
			image := filepath.Join(t.TempDir(), "image")
			must(t, disk.Crash(rand.New(rand.NewPCG(1, 1)), image))
			s.stop()
			host.Set(tt.ahead)
			got := start(t, setup{store: spool.Options{Dir: image, Clock: tt.next(host)}}).Age(0)
			if got.Certain.Round(time.Second) != tt.want.Certain || got.Apparent.Round(time.Second) != tt.want.Apparent {
				t.Errorf("%s: age %v, want %v", name, got, tt.want)
			}
		})
	}
}

func TestTTLWaitsForAClockThatIsSetAfterTheStart(t *testing.T) {
	onHost(t, with(Policy{TTL: time.Hour}), func(t *testing.T, s *site, host *hostclock.Host) {
		s.put("t", 2, 1)
		s = s.reboot(host, 0)
		s.put("t", 1, 1)
		q := s.queue("t")
		if !s.Undecided(q, 0) || s.Undecided(q, 2) {
			t.Error("exactly the messages of the earlier boot must wait")
		}
		pass(clockWait + roundEvery)
		if s.Undecided(q, 0) {
			t.Error("they wait for ever")
		}
		host.Set(weekend)
		if !s.Undecided(q, 0) {
			t.Error("they may be forwarded between the step and the next round")
		}
		pass(roundEvery)
		s.wantGaps("t 0-2 expired core")
	})
}

func TestMaxAgeCountsOnlyConfirmedTimeOff(t *testing.T) {
	onHost(t, with(Policy{MaxAge: time.Hour, WhenFull: DropOldest}), func(t *testing.T, s *site, host *hostclock.Host) {
		host.Synchronize()
		s.put("t", 2, 1)
		pass(10 * time.Second)
		s.stop()
		pass(weekend)
		s = s.reboot(host, 0)
		pass(10 * time.Second)
		s.wantGaps()
		host.Synchronize()
		pass(10 * time.Second)
		s.wantGaps("t 0-2 max-age core")
	})
}

func TestEachStepBackRevivesWhatIsYoungEnough(t *testing.T) {
	u := with(Policy{TTL: 10 * time.Minute})
	u.store.MaxAge = time.Second
	onHost(t, u, func(t *testing.T, s *site, host *hostclock.Host) {
		s.put("t", 2, 1)
		pass(3 * time.Minute)
		s.put("t", 3, 1)
		s = s.reboot(host, weekend)
		s.holds("s", 0)
		for range 20 { // their segment leaves the log
			s.put("local", 1, 30_000)
			pass(time.Second)
		}
		s.wantRevived()
		s = s.reboot(host, 8*time.Minute)
		s.wantRevived("2-5")
		host.Set(0)
		pass(6 * time.Second)
		s.wantRevived("2-5", "0-2")
		q := s.queue("t")
		for _, due := range s.Revived(q) {
			s.SettleRevived(q, due, due.To-due.From)
		}
		pass(roundEvery)
		s.wantGaps("t 0-5 expired core")
		lost := s.stream("s").Lost[Expired]
		if lost.Arrived != 5 || s.Gaps().Gaps[0].Arrived != 5 || q.Min() != 5 || len(q.Cursors()) != 1 {
			t.Errorf("lost %+v; the queue begins at %d and has %d cursors", lost, q.Min(), len(q.Cursors()))
		}
	})
}

func TestSuspensionEnds(t *testing.T) {
	fixture.Slow(t)
	for name, end := range map[string]func(*site){
		"certain": func(*site) { pass(11 * time.Minute) },
		"space": func(s *site) {
			for range 10 {
				s.put("other", 1, 30_000)
			}
		},
	} {
		u := with(Policy{TTL: 10 * time.Minute})
		u.store.MaxBytes = 512 << 10
		onHost(t, u, func(t *testing.T, s *site, host *hostclock.Host) {
			for range 10 {
				s.put("t", 1, 30_000)
			}
			s = s.reboot(host, weekend)
			end(s)
			pass(roundEvery)
			if len(s.ledger.read().Suspended) > 0 || len(s.queue("t").Cursors()) != 1 {
				t.Errorf("%s: the messages are still retained", name)
			}
		})
	}
}

func TestPowerCutLosesNoSuspendedMessage(t *testing.T) {
	fixture.Slow(t)
	u := with(Policy{TTL: time.Hour})
	disk, images := onFaultFS(t, &u), t.TempDir()
	onHost(t, u, func(t *testing.T, s *site, host *hostclock.Host) {
		s.put("t", 5, 1)
		s = s.reboot(host, 0)
		pass(roundEvery)
		var cuts atomic.Uint64
		disk.SetHook(func(faultfs.Op) *faultfs.Fault {
			n := cuts.Add(1)
			err := disk.Crash(rand.New(rand.NewPCG(n, 1)), filepath.Join(images, fmt.Sprint(n)))
			if err != nil {
				t.Error(err)
			}
			return nil
		})
		for _, ahead := range []time.Duration{weekend, 0} {
			host.Set(ahead)
			pass(6 * time.Second)
		}
		disk.SetHook(nil)
		s.stop()
		for n := range cuts.Load() {
			u.store = spool.Options{Dir: filepath.Join(images, fmt.Sprint(n+1)), Clock: host.Boot()}
			s = start(t, u)
			if s.cursor("core", "t").Offset() > 0 {
				s.wantRevived("0-5")
			}
			s.stop()
		}
	})
}

func TestTTLLeavesOutTheTimeOffAroundAResumedBoot(t *testing.T) {
	for _, crash := range []bool{false, true} {
		u := with(Policy{TTL: 24 * time.Hour})
		disk := onFaultFS(t, &u)
		onHost(t, u, func(t *testing.T, s *site, host *hostclock.Host) {
			s.put("t", 2, 1)
			s = s.reboot(host, 0) // a weekend later
			s.put("t", 1, 1)
			pass(2 * roundEvery)
			s.put("t", 2, 1)
			if crash {
				image := filepath.Join(t.TempDir(), "image")
				must(t, disk.Crash(rand.New(rand.NewPCG(1, 1)), image))
				s.stop()
				u = with(Policy{TTL: 24 * time.Hour})
				u.store.Dir, u.store.Clock = image, host.Boot()
				s = start(t, u)
			} else {
				s = s.reboot(host, 0)
			}
			host.Set(weekend)
			pass(clockWait + 2*roundEvery)
			s.wantGaps("t 0-2 expired core")
		})
	}
}
