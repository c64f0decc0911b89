package replica

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestRestartedMasterWaitsForItsListedSlave(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		h[0].cutPower()
		h[1].stop()
		h[0].start()
		time.Sleep(h[0].o.MaxLag / 2)
		wantError(g.t, h[0].send("t", "early"), "not serving")
		h[0].awaitState(Serving)

		h[0].cutPower()
		h[0].start()
		time.Sleep(probeInterval / 2)
		must(g.t, h[0].send("t", "the removal was saved"))
	})
}

func TestRestartedMasterAsksItsPeersBeforeItServes(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		h[0].o.Async, h[1].o.Async = true, true
		g.startAll()
		h[0].awaitState(Serving)
		h[1].awaitState(Following)
		h[0].stop()
		must(g.t, h[1].Promote(g.t.Context(), true))
		g.block(h[1], h[0])
		h[0].start()
		time.Sleep(probeInterval / 2)
		wantError(g.t, h[0].send("t", "stale"), "not serving")
		h[0].awaitState(Following)
	})
}

func TestMasterAsksItsSlaveBeforeItContinuesAlone(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		h[0].o.MaxLag = 8 * time.Second
		g.startAll()
		g.awaitInSync(h[0], h[1])
		g.block(h[1], h[0])
		sent := make(chan error, 1)
		go func() { sent <- h[0].send("t", "stale") }()
		must(g.t, h[1].Promote(g.t.Context(), false))
		wantError(g.t, <-sent, "not confirmed")
		h[0].awaitState(Following)
	})
}

func TestSlaveLeavesAReplacedMaster(t *testing.T) {
	withGroup(t, 3, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1], h[2])
		g.block(h[0], h[1])
		g.block(h[1], h[0])
		must(g.t, h[1].Promote(g.t.Context(), true))
		g.awaitInSync(h[1], h[2])
		wantError(g.t, h[0].send("t", "stale"), "not serving")
	})
}

func TestReturningMasterUndoesItsUnreplicatedDeletion(t *testing.T) {
	withGroup(t, 2, 2, func(g *group, h []*host) {
		g.startAll()
		g.awaitInSync(h[0], h[1])
		sent := h[0].sendMany("a", 5)
		g.isolate(h[0])
		must(g.t, h[0].store.Load().spool.DeleteTopic("t"))
		h[0].cutPower()
		g.heal()
		must(g.t, h[1].Promote(g.t.Context(), false))
		h[0].start()
		g.awaitInSync(h[1], h[0])
		h[0].wantMessages(sent)
	})
}

func TestSlaveAppliesNoStateAheadOfItsFlushedLog(t *testing.T) {
	withGroup(t, 2, 1, func(g *group, h []*host) {
		h[0].o.Async, h[1].o.Async = true, true
		g.startAll()
		h[0].awaitState(Serving)
		h[1].awaitState(Following)
		disk := make(chan struct{})
		release := sync.OnceFunc(func() { close(disk) })
		defer release()
		h[1].fs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync && strings.Contains(op.Name, "commitlog") {
				<-disk
			}
			return nil
		})
		must(g.t, h[0].send("t", "x"))
		must(g.t, h[0].saveTable("after x"))
		synctest.Wait()
		if got := h[1].table(); got != "" {
			g.t.Errorf("before the flush, the slave has the table %q", got)
		}
		release()
		g.await("the slave has the table", func() bool { return h[1].table() == "after x" })
	})
}
