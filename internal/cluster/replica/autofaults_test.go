package replica

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestRunningMasterIsForcedAfterTheControllersLostTheirState(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		sent := master.sendMany("a", 3)
		a.noQuorum.Store(true)
		slaves[0].cutPower()
		time.Sleep(time.Second)
		a.table.Restore(nil)
		a.noQuorum.Store(false)
		go func() { _ = master.saveTable("needs the slave's removal") }()
		master.awaitState(Suspended)
		wantError(g.t, master.Promote(g.t.Context(), false), "promote --force")
		must(g.t, master.Promote(g.t.Context(), true))
		a.settle(master)
		master.wantMessages(append(sent, master.sendMany("b", 3)...))
	})
}

// New controllers count terms from 1 if no replica that they see remembers one.
func TestForgottenMasterOfTheSameTermStepsDown(t *testing.T) {
	withElectedGroup(t, 3, 1, func(a *arbiter, g *group, h []*host) {
		h[0].start()
		h[1].start()
		old, slaves := a.settle(h[0], h[1])
		old.sendMany("a", 3)
		g.isolate(old)
		slaves[0].cutPower()
		slaves[0].wipe()
		time.Sleep(10 * time.Second)
		a.table.Restore(nil)
		slaves[0].start()
		h[2].start()
		master, slaves := a.settle(slaves[0], h[2])
		slaves[0].stop() // the set gets the version that the old master has proposed
		master.sendMany("b", 1)
		a.settle(master)
		g.heal()
		for range 10 {
			if time.Sleep(time.Second); old.send("t", "stale") == nil {
				g.t.Fatal("the forgotten master acknowledged a message")
			}
		}
		old.awaitState(Stopped)
		a.settle(master)
	})
}

func TestSlaveThatFindsDamageWhileItFollowsStaysElectable(t *testing.T) {
	withElectedGroup(t, 3, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		g.isolate(slaves[1])
		resume := old.hang(faultfs.Sync) // delays the commit, and so the first read of the record
		done := make(chan error)
		go func() { done <- old.send("t", "rotten") }()
		time.Sleep(time.Second)
		slaves[0].damageFirstRecord()
		resume()
		must(g.t, <-done)
		old.sendMany("a", 3)
		g.await("the slave has repaired the damage", func() bool { _, got := slaves[0].messages("t"); return len(got) == 4 })
		time.Sleep(10 * time.Second)
		old.cutPower()
		a.settle(slaves[0])
	})
}

func (h *host) damageFirstRecord() {
	h.g.t.Helper()
	segments, _ := filepath.Glob(filepath.Join(h.dir, "commitlog", "0*"))
	file, err := os.OpenFile(segments[0], os.O_WRONLY, 0)
	must(h.g.t, err)
	_, err = file.WriteString("not a record")
	must(h.g.t, err)
	must(h.g.t, file.Close())
}

func TestSlaveWithAFailingDiskIsNotPromoted(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		slaves[0].fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write {
				return &faultfs.Fault{Err: syscall.EIO}
			}
			return nil
		})
		_ = master.send("t", "unconfirmed")
		wantError(g.t, slaves[0].Promote(g.t.Context(), false), "disk")
		if a.term() != 1 {
			g.t.Errorf("term %d", a.term())
		}
		slaves[0].cutPower()
	})
}

func TestLoneMasterReopensItsStoreAfterAFailedFlush(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		slaves[0].stop()
		master.sendMany("alone", 1)
		a.settle(master)
		var failed atomic.Bool
		master.fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync && strings.Contains(op.Name, "commitlog") && !failed.Swap(true) {
				return &faultfs.Fault{Err: syscall.EIO}
			}
			return nil
		})
		if master.send("t", "unflushed") == nil {
			g.t.Fatal("a message was acknowledged without a flush")
		}
		time.Sleep(5 * time.Second)
		master.sendMany("a", 1)
	})
}

func TestPromotionWhileTheElectedMasterOpensItsStore(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		next := slaves[0]
		var delayed atomic.Bool
		next.fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if strings.HasSuffix(op.Name, "losses.json") && !delayed.Swap(true) {
				time.Sleep(2 * time.Second)
			}
			return nil
		})
		must(g.t, next.Promote(g.t.Context(), false))
		time.Sleep(time.Second)
		must(g.t, old.Promote(g.t.Context(), false))
		if master, _ := a.settle(h...); master != old || !delayed.Load() {
			g.t.Errorf("master %d, delayed: %t", master.o.ID, delayed.Load())
		}
	})
}

func TestSlaveInTheSetIsNotElectedDuringAResync(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		sent := master.sendMany("a", 60)
		slave, resume := slaves[0], make(chan struct{})
		slave.fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if strings.HasSuffix(op.Name, "commitlog") {
				<-resume
			}
			return nil
		})
		must(g.t, slave.Resync(g.t.Context()))
		g.block(slave, master)
		master.cutPower()
		close(resume)
		time.Sleep(time.Minute)
		wantError(g.t, slave.Promote(g.t.Context(), true), "only a part")
		g.heal()
		master.start()
		a.settle(h...)
		slave.wantMessages(sent)
	})
}

// hang makes calls of one kind on the log wait until resume is called.
func (h *host) hang(kind faultfs.Kind) (resume func()) {
	resumed := make(chan struct{})
	h.fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == kind && strings.Contains(op.Name, "commitlog") {
			<-resumed
		}
		return nil
	})
	return func() { close(resumed) }
}

func TestHungDiskHandsOver(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", 3)
		time.Sleep(time.Second) // the spool cannot time a flush that begins at the instant of its opening
		resume := old.hang(faultfs.Sync)
		go func() { _ = old.send("t", "replicated") }()
		a.settle(slaves...)
		resume()
		a.settle(h...)
		old.wantMessages(append(sent, "replicated"))
	})
}

// The hung write also stops the stream, so the slave seems to lag.
func TestHungStateFileHandsOver(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		sent := old.sendMany("a", 3)
		resumed := make(chan struct{})
		resume := sync.OnceFunc(func() { close(resumed) })
		defer resume()
		old.fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if strings.Contains(op.Name, "topics.json") {
				<-resumed
			}
			return nil
		})
		go func() { _ = old.saveTable("hung") }()
		time.Sleep(time.Second)
		go func() { _ = old.send("t", "never streamed") }()
		a.settle(slaves...)
		resume()
		a.settle(h...)
		old.wantMessages(sent)
	})
}

func TestResyncFailsIfTheSlaveIsElectedFirst(t *testing.T) {
	withElectedGroup(t, 2, 2, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		old, slaves := a.settle(h...)
		resume := slaves[0].hang(faultfs.Sync)
		go func() { _ = old.send("t", "slow") }()
		time.Sleep(time.Second)
		done := make(chan error, 1)
		go func() { done <- slaves[0].Resync(g.t.Context()) }()
		time.Sleep(time.Second)
		old.stop()
		resume()
		g.await("the resync has ended", func() bool { return len(done) > 0 })
		wantError(g.t, <-done, "nothing was discarded")
	})
}

func TestFormerMasterBehindRetentionIsSeededAndElected(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		h[0].o.Store.MaxBytes, h[1].o.Store.MaxBytes = 256<<10, 256<<10
		g.startAll()
		old, slaves := a.settle(h...)
		old.sendMany("a", 3)
		old.cutPower()
		master, _ := a.settle(slaves...)
		for master.Status().Start == 0 {
			master.sendMany("b", 50)
			time.Sleep(5 * time.Second)
		}
		old.start()
		a.settle(h...)
		_, kept := master.messages("t")
		master.cutPower()
		a.settle(old)
		old.wantMessages(kept)
	})
}

func TestMasterReturnsAtAnotherAddress(t *testing.T) {
	withElectedGroup(t, 2, 1, func(a *arbiter, g *group, h []*host) {
		g.startAll()
		master, slaves := a.settle(h...)
		slaves[0].stop()
		sent := master.sendMany("a", 3)
		master.cutPower()
		master.o.Listen, slaves[0].o.Listen = slaves[0].o.Listen, master.o.Listen
		g.startAll()
		a.settle(h...)
		slaves[0].wantMessages(sent)
	})
}
