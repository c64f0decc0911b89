package spool

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

const tenDays = 240 * time.Hour

// An agingStore is a running spool on a simulated host. It keeps the topic "T" for an hour.
type agingStore struct {
	*Spool
	t       *testing.T
	options Options
	host    hostclock.Host
	disk    *faultfs.FS
	stop    func()
}

// withAgingStore runs a test for the store's limit and for the topic's.
func withAgingStore(t *testing.T, test func(*agingStore)) {
	for name, limit := range map[string]func(*Options){
		"store": func(o *Options) { o.MaxAge = time.Hour },
		"topic": func(o *Options) {
			o.MaxAge, o.TopicMaxAge = 100*tenDays, func(string) (time.Duration, bool) { return time.Hour, true }
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := &agingStore{t: t, options: testOptions(t, t.TempDir())}
				disk, err := faultfs.New(s.options.Dir)
				must(t, err)
				disk.SetFree(500e9)
				s.disk, s.options.FS, s.options.SegmentBytes = disk, disk, 16<<10
				limit(&s.options)
				test(s)
				s.stop()
			})
		})
	}
}

func (s *agingStore) run(c *clock.Clock) {
	s.options.Clock = c
	s.Spool = mustOpen(s.t, s.options)
	s.stop = start(s.t, s.Spool)
}

func (s *agingStore) fill() {
	for range 8 {
		put(s.t, s.Spool, s.Queue("T", 0), strings.Repeat("x", 5000))
	}
}

// failClockWrites keeps the clock's file as it is, as a full disk does.
func (s *agingStore) failClockWrites() {
	s.disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write && strings.Contains(op.Name, "clock.json") {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
}

// kill stops the spool without a last save of its clock.
func (s *agingStore) kill() {
	s.failClockWrites()
	s.stop()
	s.disk.SetHook(nil)
}

func (s *agingStore) wantDeleted(after time.Duration, want bool) {
	s.t.Helper()
	time.Sleep(after)
	must(s.t, s.Retain(s.t.Context()))
	if first := s.Queue("T", 0).Min(); first > 0 != want {
		s.t.Fatalf("after %v the queue begins at %d; want a deletion: %t", after, first, want)
	}
}

func TestAClockThatJumpsAheadDeletesNothing(t *testing.T) {
	fixture.Slow(t)
	withAgingStore(t, func(s *agingStore) {
		s.host.Synchronize()
		s.run(s.host.Boot())
		s.fill()
		s.host.Set(tenDays)
		s.fill()
		s.wantDeleted(time.Minute, false)
		for _, next := range []func() *clock.Clock{s.host.Restart, s.host.Boot, s.host.Boot} {
			s.stop()
			s.run(next())
			s.wantDeleted(time.Minute, false)
		}
		s.wantDeleted(57*time.Minute, true)
	})
}

func TestWrongStoreTimesChangeNoAge(t *testing.T) {
	fixture.Slow(t)
	for _, ahead := range []time.Duration{-86 * 365 * 24 * time.Hour, -tenDays, tenDays} {
		withAgingStore(t, func(s *agingStore) {
			s.host.Set(ahead)
			s.run(s.host.Boot())
			s.fill()
			s.kill()
			s.host.Synchronize()
			s.run(s.host.Boot())
			s.wantDeleted(59*time.Minute, false)
			s.wantDeleted(2*time.Minute, true)
		})
	}
}

func TestTimeOffCountsOnceItIsConfirmed(t *testing.T) {
	withAgingStore(t, func(s *agingStore) {
		s.run(s.host.Boot())
		s.fill()
		s.host.Synchronize()
		s.wantDeleted(time.Minute, false)
		s.kill()
		time.Sleep(tenDays)
		s.host.Set(0)
		s.run(s.host.Boot())
		s.wantDeleted(time.Minute, false)
		s.Clock().Observe("upstream core", time.Now(), 0)
		s.wantDeleted(0, true)
	})
}

func TestTimeOffNeedsTheClocksOfTheGroup(t *testing.T) {
	fixture.Slow(t)
	withAgingStore(t, func(s *agingStore) {
		s.options.PeerLimits = func() ([]deletion.Limits, bool) {
			topics := deletion.TopicAges{{Topics: []string{"T"}, MaxAge: time.Hour}}
			return []deletion.Limits{{Clock: time.Now().UnixMilli(), MaxAge: time.Hour, TopicAges: topics}}, false
		}
		s.host.Synchronize()
		s.run(s.host.Boot())
		s.fill()
		s.stop()
		s.host.Set(tenDays)
		s.run(s.host.Boot())
		s.Clock().Observe("upstream core", s.host.Now(), 0)
		s.wantDeleted(59*time.Minute, false)
		s.wantDeleted(2*time.Minute, true)
	})
}

func TestShortBootsAddUp(t *testing.T) {
	fixture.Slow(t)
	withAgingStore(t, func(s *agingStore) {
		s.run(s.host.Boot())
		s.fill()
		for boot := range 19 { // each counts with two thirds at least
			time.Sleep(5 * time.Minute)
			if boot < 11 {
				s.wantDeleted(0, false)
			}
			s.kill()
			s.host.SetTo(time.Unix(1, 0))
			s.run(s.host.Boot())
		}
		s.wantDeleted(0, true)
	})
}

func TestAStoreWithoutAgesGoesByPossibleStoreTimes(t *testing.T) {
	fixture.Slow(t)
	for ahead, old := range map[time.Duration]bool{0: true, -86 * 365 * 24 * time.Hour: false, tenDays: false} {
		t.Run(fmt.Sprint(ahead), func(t *testing.T) {
			withAgingStore(t, func(s *agingStore) {
				s.host.Set(ahead)
				s.run(s.host.Boot())
				s.fill()
				s.stop()
				for _, name := range globSorted(s.t, s.options.Dir, "clock.json*") {
					must(s.t, s.disk.Remove(name))
				}
				time.Sleep(2 * time.Hour)
				s.host.Set(0)
				s.run(s.host.Boot())
				s.wantDeleted(time.Minute, false)
				s.stop()
				s.host.Synchronize()
				s.run(s.host.Restart())
				s.wantDeleted(0, old)
				s.wantDeleted(time.Hour, true)
			})
		})
	}
}

func TestRecordsAfterATruncationAreYoung(t *testing.T) {
	fixture.Slow(t)
	for _, full := range []bool{false, true} {
		withAgingStore(t, func(s *agingStore) {
			s.run(s.host.Boot())
			s.fill()
			s.wantDeleted(50*time.Minute, false)
			s.stop()
			if full {
				s.failClockWrites()
			}
			truncated, err := openTruncated(s.options, 0)
			must(s.t, err)
			s.Spool = truncated
			s.fill()
			must(s.t, s.Close())
			s.run(s.host.Restart())
			s.wantDeleted(59*time.Minute, false)
			s.wantDeleted(2*time.Minute, true)
		})
	}
}

func TestTheLastTimeOutlastsBootsIn1970(t *testing.T) {
	withAgingStore(t, func(s *agingStore) {
		s.run(s.host.Boot())
		s.stop()
		s.host.SetTo(time.Unix(1, 0))
		s.run(s.host.Boot())
		s.stop()
		s.host.Set(-tenDays)
		s.run(s.host.Boot())
		if fault := s.Clock().Fault(); fault.Ahead != -tenDays {
			s.t.Errorf("the fault is %+v", fault)
		}
	})
}

func TestAnEmptyStoreDoesNotSaveItsClockAgain(t *testing.T) {
	fixture.Slow(t)
	withAgingStore(t, func(s *agingStore) {
		s.run(s.host.Boot())
		time.Sleep(2 * time.Hour)
		if _, err := os.Stat(s.dir.Path("clock.json.bak")); err == nil {
			s.t.Error("the file has a second version")
		}
	})
}
