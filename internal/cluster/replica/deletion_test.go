package replica

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// segmentsOfMessages is a number of messages of sendMany that takes five segments.
const segmentsOfMessages = 280

func TestOneHostsLimitDeletesNothing(t *testing.T) {
	fixture.Slow(t)
	for name, shorten := range map[string]func(*spool.Options){
		"age":  func(o *spool.Options) { o.MaxAge = time.Second },
		"size": func(o *spool.Options) { o.MaxBytes = 256 << 10 },
		"topic age": func(o *spool.Options) {
			o.TopicMaxAge = deletion.TopicAges{{Topics: []string{"*"}, MaxAge: time.Second}}.Of
		},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 2, 2, func(g *group, h []*host) {
				shorten(&h[0].o.Store)
				g.startAll()
				g.awaitInSync(h[0], h[1])
				sent := h[0].sendMany("a", segmentsOfMessages)
				time.Sleep(15 * time.Second)
				h[1].stop()
				time.Sleep(2 * rememberFor) // suspended
				h[0].wantMessages(sent)
				h[0].stop()
				h[0].start()
				time.Sleep(15 * time.Second) // waiting
				h[1].start()
				g.awaitInSync(h[0], h[1])
				h[0].wantMessages(sent)
				h[1].wantMessages(sent)
			})
		})
	}
}

func TestMajorityOrLoneMasterDeletes(t *testing.T) {
	withGroup(t, 3, 1, func(g *group, h []*host) {
		h[0].o.Store.MaxAge, h[1].o.Store.MaxAge = time.Second, 10*time.Second
		g.startAll()
		g.awaitInSync(h[0], h[1], h[2])
		wantStart := func(after time.Duration, deletedFrom int64, deleted bool) {
			t := g.t
			t.Helper()
			time.Sleep(after)
			if start := h[0].Status().Start; start > deletedFrom != deleted {
				t.Fatalf("the log starts at %d; want it after %d: %t", start, deletedFrom, deleted)
			}
		}
		h[0].sendMany("a", 70)
		wantStart(5*time.Second, 0, false)
		wantStart(10*time.Second, 0, true)

		h[1].stop()
		time.Sleep(rememberFor)
		h[2].stop()
		start := h[0].Status().Start
		h[0].sendMany("b", 70)
		wantStart(rememberFor/2, start, false)
		wantStart(rememberFor, start, true)
	})
}

func TestMasterDeletesNothingBeforeItsServiceIsBuilt(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		var needed atomic.Bool
		needed.Store(true)
		for _, host := range h {
			host.o.Store.MaxAge = time.Second
			host.atStart = func(s Store) {
				time.Sleep(10 * time.Second)
				s.Spool.HoldBy(func(int64) error {
					if needed.Load() {
						return errors.New("delayed messages wait")
					}
					return nil
				})
			}
		}
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", segmentsOfMessages)
		must(g.t, h[1].Promote(g.t.Context(), false))
		g.awaitInSync(h[1], h[0])
		h[1].wantMessages(sent)
		h[0].wantMessages(sent)
		needed.Store(false)
		g.await("the new master deletes", func() bool { return h[1].Status().Start > 0 })
	})
}

func TestFullMasterHandsOverAndRejoins(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		for _, host := range h {
			host.fs.SetFree(1 << 39)
		}
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", segmentsOfMessages)
		old.fs.SetFree(0)
		old.fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write || op.Kind == faultfs.Sync {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		within(g.t, 5*time.Second, func() { a.settle(slaves...) })
		sent = append(sent, slaves[0].sendMany("b", 3)...)
		time.Sleep(10 * time.Second)
		if st := old.Status(); st.Role != Slave || !strings.Contains(st.Problem, "disk is full") {
			g.t.Errorf("the former master is a %s with the problem %q", st.Role, st.Problem)
		}
		old.fs.SetHook(nil)
		old.fs.SetFree(1 << 39)
		a.settle(h...)
		old.wantMessages(sent)
	})
}

func TestSlaveCanBePromotedOnceItsWritesSucceedAgain(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		slaves[0].fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write && strings.Contains(op.Name, "commitlog") {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		sent := master.sendMany("a", 1)
		time.Sleep(2 * time.Second)
		if !slaves[0].elections.report().Failing {
			g.t.Error("the slave does not report its full disk")
		}
		slaves[0].fs.SetHook(nil)
		a.settle(h...)
		must(g.t, slaves[0].Promote(g.t.Context(), false))
		a.settle(h...)
		slaves[0].wantMessages(sent)
	})
}

func TestFullGroupDeletesAndKeepsItsMaster(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, _ := a.settle(h...)
		master.sendMany("a", segmentsOfMessages)
		term := a.term()
		for _, host := range h {
			host.fs.SetFree(0)
		}
		time.Sleep(20 * time.Second)
		for _, host := range h {
			if st := host.Status(); st.Start == 0 || st.Term != term {
				g.t.Errorf("host %d starts at %d in term %d; want a deletion in term %d", st.ID, st.Start, st.Term, term)
			}
		}
	})
}

func TestMasterWhoseClockIsBehindHandsOver(t *testing.T) {
	withElectedGroup(t, 3, 2, func(a *arbiter, g *group, h []*host) {
		var wrong atomic.Pointer[host]
		for _, host := range h {
			host.o.Store.Now = func() time.Time {
				if wrong.Load() == host {
					return time.Now().Add(-time.Hour)
				}
				return time.Now()
			}
		}
		g.startAll()
		old, _ := a.settle(h...)
		wrong.Store(old)
		time.Sleep(5 * time.Second)
		master, _ := a.settle(h...)
		if d := master.Status().Differences; master == old || len(d) != 1 || d[0].ID != old.o.ID || d[0].ClockAheadSeconds != -3600 {
			g.t.Errorf("the master was %d, and is %d with the differences %+v", old.o.ID, master.o.ID, d)
		}
	})
}

func TestDifferentSettingsShowOnBothSides(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		ours := &Profile{Digests: map[string]string{"a": "1", "b": "1", "only here": "1"}}
		var theirs atomic.Pointer[Profile]
		h[0].o.Profile, h[1].o.Profile = func() *Profile { return ours }, theirs.Load
		theirs.Store(&Profile{Digests: map[string]string{"a": "1", "b": "2"}})
		g.startAll()
		g.awaitInSync(h[0], h[1])
		for _, host := range h {
			if d := host.Status().Differences; len(d) != 1 || !slices.Equal(d[0].Keys, []string{"b"}) {
				g.t.Errorf("host %d shows %+v", host.o.ID, d)
			}
		}
		theirs.Store(&Profile{Digests: map[string]string{"a": "1", "b": "1"}})
		g.await("no difference is left", func() bool { return h[0].Status().Differences == nil && h[1].Status().Differences == nil })
	})
}
