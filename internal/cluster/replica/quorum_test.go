package replica

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestStalledSlaveDelaysNoSendAndSavesBriefly(t *testing.T) {
	fixture.Slow(t)
	for _, minInSync := range []int{1, 2} {
		withElectedGroup(t, 3, minInSync, func(a *arbiter, g *group, h []*host) {
			g.startAll()
			master, slaves := a.settle(h...)
			resume := slaves[0].hang(faultfs.Sync)
			var sent []string
			within(g.t, 0, func() { sent = master.sendMany("a", 5) })
			within(g.t, time.Second, func() { must(g.t, master.saveTable("saved")) })
			resume()
			a.settle(h...)
			slaves[0].wantMessages(sent)
		})
	}
}

func TestLaggingSlaveIsNotElectedAlone(t *testing.T) {
	withElectedGroup(t, 3, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		lagging, ahead := slaves[0], slaves[1]
		g.block(lagging, old)
		sent := old.sendMany("a", 5)
		g.isolate(old)
		ahead.cutPower()
		old.cutPower()
		time.Sleep(time.Minute)
		wantError(g.t, lagging.Promote(g.t.Context(), false), "may lack acknowledged messages")
		ahead.start()
		if master, _ := a.settle(slaves...); master != ahead {
			g.t.Error("the shorter log has won")
		}
		lagging.wantMessages(sent)
	})
}

// The absent member may have other records at those offsets, and could win the next election with a longer log.
func TestNewMasterCommitsNothingWhileAListedLogIsUnchecked(t *testing.T) {
	withElectedGroup(t, 3, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		resume := old.hang(faultfs.Sync)
		go func() { _ = old.send("t", "inherited") }()
		synctest.Wait()
		a.keepSet.Store(true)
		g.isolate(old)
		resume()
		old.cutPower()
		time.Sleep(10 * time.Second)
		for _, slave := range slaves {
			if st := slave.Status(); st.Term != 2 || st.End == 0 || st.Committed != 0 {
				g.t.Errorf("replica %d has committed %d of %d bytes in term %d", st.ID, st.Committed, st.End, st.Term)
			}
		}
		a.keepSet.Store(false)
		master, _ := a.settle(slaves...)
		master.wantMessages([]string{"inherited"})
	})
}

// backUp returns a function that restores the host's present files.
func (h *host) backUp() (restore func()) {
	synctest.Wait()
	backup := h.g.t.TempDir()
	must(h.g.t, os.CopyFS(backup, os.DirFS(h.dir)))
	return func() { h.dir = backup }
}

func TestRestoredMemberWaitsForItsPeer(t *testing.T) {
	fixture.Slow(t)
	for name, change := range map[string]func(*host) []string{
		"messages": func(master *host) []string { return master.sendMany("b", 3) },
		"state":    func(*host) []string { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
				g.startAll()
				old, slaves := a.settle(h...)
				sent := old.sendMany("a", 3)
				restore := old.backUp()
				sent = append(sent, change(old)...)
				must(g.t, old.saveTable("new"))
				time.Sleep(15 * time.Second)
				slaves[0].cutPower()
				old.cutPower()
				restore()
				old.start()
				time.Sleep(time.Minute)
				if st := old.Status(); st.Role != Slave || st.Promotable || !strings.Contains(st.Problem, "older data than it had") {
					g.t.Fatalf("%+v", st)
				}
				slaves[0].start()
				a.settle(h...)
				slaves[0].stop()
				old.awaitState(Serving)
				if old.wantMessages(sent); old.table() != "new" {
					g.t.Errorf("table %q", old.table())
				}
			})
		})
	}
}

// The controllers have not yet stored the progress since the backup, so they elect the restored host.
func TestSlaveKeepsWhatARestoredMasterLacks(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", 3)
		time.Sleep(2 * time.Second)
		restore := old.backUp()
		sent = append(sent, old.sendMany("b", 3)...)
		time.Sleep(2 * time.Second)
		slaves[0].cutPower()
		old.cutPower()
		restore()
		old.start()
		a.settle(old)
		slaves[0].start()
		slaves[0].awaitState(Stopped)
		if st := slaves[0].Status(); st.End <= old.Status().End || !strings.Contains(st.Problem, "committed messages") {
			g.t.Errorf("after %d messages: %+v", len(sent), st)
		}
	})
}

func TestSlaveThatStoppedWithEverythingIsElected(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", 3)
		slaves[0].stop()
		for range 3 { // as an idle sidecar does before each report
			time.Sleep(20 * time.Second)
			within(g.t, time.Second, func() { must(g.t, old.barrier()) })
			must(g.t, old.saveFile("residence.json", time.Now().String()))
		}
		old.cutPower()
		slaves[0].start()
		a.settle(slaves[0])
		slaves[0].wantMessages(sent)
	})
}

func TestSlaveIsElectedAfterItsIdleMasterHasStopped(t *testing.T) {
	fixture.Slow(t)
	for _, minInSync := range []int{1, 2} {
		withElectedGroup(t, 2, minInSync, func(a *arbiter, g *group, h []*host) {
			g.startAll()
			old, slaves := a.settle(h...)
			sent := old.sendMany("a", 3)
			must(g.t, old.saveTable("confirmed"))
			slaves[0].stop()
			time.Sleep(4 * time.Second)
			var saveErr, barrierErr error
			old.atStop = func() {
				saveErr, barrierErr = old.saveTable("unconfirmed"), old.barrier()
				time.Sleep(100 * time.Millisecond) // enough to change the set
			}
			within(g.t, time.Second, old.stop)
			wantError(g.t, saveErr, errHalted.Error())
			wantError(g.t, barrierErr, errHalted.Error()) // or a sidecar would forward without the save
			old.atStop = nil
			slaves[0].start()
			g.await("the slave is elected", func() bool { return slaves[0].Status().Role == Master })
			old.start()
			a.settle(h...)
			slaves[0].wantMessages(sent)
			if got := old.table(); got != "confirmed" {
				g.t.Errorf("the former master has the table %q", got)
			}
		})
	}
}

func TestMessageStoredDuringAStopRemovesTheAbsentSlave(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		slaves[0].stop()
		var sendErr, saveErr error
		old.atStop = func() { sendErr, saveErr = old.send("t", "buffered"), old.saveTable("last") }
		within(g.t, time.Second, old.stop)
		must(g.t, sendErr)
		must(g.t, saveErr)
		slaves[0].start()
		time.Sleep(time.Minute)
		wantError(g.t, slaves[0].Promote(g.t.Context(), false), "may lack acknowledged messages")
	})
}

func (h *host) barrier() error {
	store, err := h.running()
	if err != nil {
		return err
	}
	return store.Barrier()
}

func TestSlaveThatMissedAChangeBetweenBarriersIsNotElected(t *testing.T) {
	for _, change := range []func(*host) error{
		func(h *host) error { return h.saveTable("new") },
		func(h *host) error { return h.send("t", "new") },
	} {
		withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
			g.startAll()
			old, slaves := a.settle(h...)
			slaves[0].stop()
			a.keepSet.Store(true)
			results := make(chan error, 3)
			for _, step := range []func(*host) error{(*host).barrier, change, (*host).barrier} {
				go func() { results <- step(old) }()
				time.Sleep(100 * time.Millisecond)
			}
			if len(results) > 0 {
				g.t.Error("a step has ended without the slave and the controllers")
			}
			a.keepSet.Store(false)
			for range cap(results) {
				must(g.t, <-results)
			}
			old.cutPower()
			slaves[0].start()
			time.Sleep(time.Minute)
			wantError(g.t, slaves[0].Promote(g.t.Context(), false), "may lack acknowledged messages")
		})
	}
}

func TestBarrierOfAnIsolatedIdleMasterFails(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		slaves[0].stop()
		must(g.t, old.barrier())
		g.isolate(old)
		result := make(chan error, 1)
		go func() { result <- old.barrier() }()
		slaves[0].start()
		a.settle(slaves[0])
		g.heal()
		wantError(g.t, <-result, errHalted.Error())
	})
}

func TestMasterThatNoSlaveReachesHandsOver(t *testing.T) {
	fixture.Slow(t)
	for _, n := range []int{2, 3} {
		withElectedGroup(t, n, 2, func(a *arbiter, g *group, h []*host) {
			g.startAll()
			old, slaves := a.settle(h...)
			sent := old.sendMany("a", 3)
			for _, slave := range slaves {
				g.block(slave, old)
			}
			go func() { _ = old.send("t", "uncommitted") }()
			within(g.t, 8*time.Second, func() {
				g.await("there is an election", func() bool { return a.term() == 2 })
				a.settle(h...)
			})
			old.wantMessages(sent)
		})
	}
}

func TestReturningSlaveCausesNoElection(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		_, slaves := a.settle(h...)
		g.isolate(slaves[0])
		time.Sleep(time.Minute)
		g.heal()
		if a.settle(h...); a.term() != 1 {
			g.t.Errorf("term %d", a.term())
		}
	})
}
