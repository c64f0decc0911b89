package replica

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestSlavesGetLogAndState(t *testing.T) {
	fixture.Slow(t)
	for name, secrets := range map[string][][]byte{"plain": nil, "TLS": {[]byte(strings.Repeat("s", 32))}} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, 3, 1, func(g *group, h []*host) {
				for _, host := range h {
					host.o.Secrets = secrets
				}
				h[0].start()
				h[0].awaitState(Serving)
				sent := h[0].sendMany("early", 150)
				must(g.t, h[0].saveTable("one"))
				h[1].start()
				h[2].start()
				g.awaitInSync(h[0], h[1], h[2])
				sent = append(sent, h[0].sendMany("late", 100)...)
				must(g.t, h[0].saveTable("two"))
				for _, slave := range h[1:] {
					if got := slave.table(); got != "two" {
						g.t.Errorf("after the save has returned, a slave has the table %q", got)
					}
				}
				g.awaitInSync(h[0], h[1], h[2])
				h[1].wantMessages(sent)
				h[2].wantMessages(sent)
			})
		})
	}
}

func TestNothingIsCommittedBelowMinInSync(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		h[0].start()
		time.Sleep(time.Minute)
		if st := h[0].Status(); st.State != Waiting || !strings.Contains(st.Problem, "min_in_sync") {
			g.t.Fatalf("a master without its slave: %+v", st)
		}
		h[1].start()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 3)

		g.isolate(h[1])
		saved := make(chan error, 1)
		go func() { saved <- h[0].saveTable("unconfirmed") }()
		if err := h[0].send("t", "unconfirmed"); !errors.Is(err, context.DeadlineExceeded) {
			g.t.Fatalf("a send without the slave: %v", err)
		}
		h[0].awaitState(Suspended)
		h[0].wantMessages(sent)
		if err := h[0].send("t", "rejected"); !errors.Is(err, spool.ErrSuspended) {
			g.t.Fatalf("a send while suspended: %v", err)
		}
		if len(saved) > 0 {
			g.t.Fatalf("a save ended without the slave: %v", <-saved)
		}

		must(g.t, h[0].configure(func(s *Settings) { s.MinInSync = 1 }))
		must(g.t, <-saved)
		must(g.t, h[0].send("t", "alone"))
		h[0].wantMessages(append(sent, "unconfirmed", "alone"))
	})
}

func TestLaggingSlaveLeavesAndRejoins(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		disk := make(chan struct{})
		h[1].fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync && strings.Contains(op.Name, "commitlog") {
				<-disk
			}
			return nil
		})
		began := time.Now()
		err := h[0].send("t", "slow")
		waited := time.Since(began)
		time.Sleep(time.Second)
		master, slave := h[0].Status(), h[1].Status()
		close(disk)
		must(g.t, err)
		if waited < 3*time.Second || waited > 5*time.Second {
			g.t.Errorf("the commit took %s, with a max_lag of 3s", waited)
		}
		if master.InSyncReplicas != 1 || master.LagBytes == 0 || slave.InSync || slave.Promotable {
			g.t.Errorf("with a stalled disk:\n%+v\n%+v", master, slave)
		}
		g.awaitInSync(h[0], h[1])
		h[1].wantMessages([]string{"slow"})
	})
}

func TestSlaveIsWaitedForUntilItsRemovalIsSaved(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[0].fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if strings.Contains(op.Name, metaFileName) {
				return &faultfs.Fault{Err: errors.New("bad sector")}
			}
			return nil
		})
		h[1].stop()
		h[0].awaitState(Suspended)
		wantError(g.t, h[0].send("t", "x"), "bad sector")
		h[0].fs.SetHook(nil)
		h[0].awaitState(Serving)
		must(g.t, h[0].send("t", "x"))
	})
}

func TestAsyncMasterWaitsForNobody(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		h[0].o.Async, h[1].o.Async = true, true
		g.startAll()
		h[0].awaitState(Serving)
		h[1].awaitState(Following)
		g.isolate(h[1])
		began := time.Now()
		sent := h[0].sendMany("a", 20)
		if waited := time.Since(began); waited > 100*time.Millisecond {
			g.t.Errorf("sends waited %s", waited)
		}
		g.heal()
		g.await("the slave has everything", func() bool { return h[1].Status().Committed == h[0].Status().End })
		h[1].wantMessages(sent)
		h[0].cutPower()
		wantError(g.t, h[1].Promote(g.t.Context(), false), "not in sync", "--force")
	})
}

func TestSlaveBehindRetentionIsSeeded(t *testing.T) {
	fixture.Slow(t)
	withGroup(t, 2, 1, func(g *group, h []*host) {
		h[0].o.Store.MaxBytes, h[1].o.Store.MaxBytes = 256<<10, 256<<10
		g.startAll()
		g.awaitInSync(h[0], h[1])
		must(g.t, h[0].send("expired", "x"))
		left := h[1].Status().End
		h[1].stop()
		for range 10 {
			h[0].sendMany("a", 50)
			time.Sleep(5 * time.Second)
		}
		if start := h[0].Status().Start; start <= left {
			g.t.Fatalf("the master's log starts at %d", start)
		}
		h[1].start()
		g.awaitInSync(h[0], h[1])
		for range 10 { // the slave must now delete too
			h[0].sendMany("b", 50)
			time.Sleep(5 * time.Second)
		}
		first, bodies := h[0].messages("t")
		must(g.t, h[1].Promote(g.t.Context(), false))
		g.awaitInSync(h[1], h[0])
		if got, kept := h[1].messages("t"); got != first || !slices.Equal(kept, bodies) {
			g.t.Errorf("the new master has %d messages from %d, want %d from %d", len(kept), got, len(bodies), first)
		}
		must(g.t, h[1].send("expired", "y"))
		if got, _ := h[1].messages("expired"); got != 1 {
			g.t.Errorf("the expired queue continues at %d, want 1", got)
		}
	})
}

func TestTopicIsRecreatedWhileTheSlaveIsAway(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		recreate := func(prefix string, n int) []string {
			must(g.t, h[0].store.Load().spool.DeleteTopic("t"))
			return h[0].sendMany(prefix, n)
		}
		h[0].sendMany("first", 9)
		sent := recreate("live", 5)
		g.awaitInSync(h[0], h[1])
		h[1].wantMessages(sent)

		h[1].stop()
		recreate("away", 7)
		sent = recreate("last", 2)
		h[1].start()
		g.awaitInSync(h[0], h[1])
		h[1].wantMessages(sent)
	})
}

func TestSlaveWithAFullDiskRejoins(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[1].fs.SetFree(0)
		time.Sleep(10 * time.Second)
		sent := h[0].sendMany("a", 200)
		g.await("both report the full disk", func() bool {
			return strings.Contains(h[1].Status().Problem, "full") && strings.Contains(h[0].Status().Slaves[0].Problem, "full")
		})
		h[1].fs.SetFree(-1)
		g.awaitInSync(h[0], h[1])
		h[1].wantMessages(sent)
	})
}

func TestMasterHasTheSlavesCommitsBeforeItServes(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[0].cutPower()
		h[1].mu.Lock()
		h[1].commits = []byte("offsets")
		h[1].mu.Unlock()
		time.Sleep(time.Minute)
		h[0].start()
		h[0].awaitState(Serving)
		synctest.Wait()
		h[0].mu.Lock()
		defer h[0].mu.Unlock()
		if len(h[0].merged) == 0 || h[0].merged[0] != "offsets running=false" {
			g.t.Errorf("merged: %q", h[0].merged)
		}
	})
}

func TestStartingMasterWaitsOnlyOnceForASlave(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		h[0].o.MaxLag = time.Minute
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[0].stop()
		h[0].start()
		g.awaitInSync(h[0], h[1])
		h[1].stop()
		must(g.t, h[0].send("t", "alone"))
	})
}

func TestSilentSlaveDelaysAStopOnlyBriefly(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		var saveErr error
		h[0].o.MaxLag, h[0].atStop = time.Minute, func() { saveErr = h[0].saveTable("last") }
		g.startAll()
		g.awaitInSync(h[0], h[1])
		g.isolate(h[1])
		began := time.Now()
		h[0].stop()
		if took := time.Since(began); took > 6*time.Second || !errors.Is(saveErr, errHalted) {
			g.t.Errorf("the stop took %s, and the last save returned %v", took, saveErr)
		}
	})
}

func TestFullSlaveLearnsWhatIsCommitted(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[0].sendMany("a", 5)
		stored := h[1].Status().End
		h[1].cutPower()
		h[0].sendMany("b", 5)
		g.isolate(h[1])
		h[1].start()
		h[1].fs.SetFree(0)
		time.Sleep(10 * time.Second)
		g.heal()
		g.await("the full slave has committed what it has", func() bool {
			st := h[1].Status()
			return st.Committed == stored && strings.Contains(st.Problem, "full")
		})
	})
}
