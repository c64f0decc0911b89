package controller

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// simulateSurvivor runs test after all voters have stopped, and the first has restarted on a host that was promoted by hand.
func simulateSurvivor(t *testing.T, test func(*testbed)) {
	t.Helper()
	simulateDeclared(t, func(b *testbed) {
		b.useDirectories()
		b.startAll()
		b.awaitHealthy()
		b.put("g")
		b.awaitVersion("g", 1)
		b.must(b.hosts[0].member.Load().raft.Snapshot().Error())
		b.stopAll()
		b.hosts[0].options.PromotedByHand = func() bool { return true }
		b.hosts[0].start()
		test(b)
	})
}

func (h *host) startEmpty() {
	h.options.Dir = h.bed.t.TempDir()
	h.start()
}

func TestPromotedSurvivorFoundsANewCluster(t *testing.T) {
	fixture.Slow(t)
	simulateSurvivor(t, func(b *testbed) {
		b.hosts[1].startEmpty()
		b.hosts[2].startEmpty()
		b.awaitHealthy()
		b.awaitVersion("g", 0)
		b.put("g")

		// The new state lasts, although the replicas have had no election yet.
		b.stopAll()
		b.startAll()
		b.awaitHealthy()
		b.awaitVersion("g", 1)
	})
}

func TestPromotedSurvivorKeepsItsStateWhileAnotherVoterMayHaveSome(t *testing.T) {
	fixture.Slow(t)
	simulateSurvivor(t, func(b *testbed) {
		b.hosts[1].startEmpty()
		time.Sleep(time.Minute)
		if b.hosts[0].clusterID() == "" {
			b.t.Fatal("the state was erased while a voter was silent")
		}
		b.hosts[2].start()
		b.awaitHealthy()
		b.awaitVersion("g", 1)
	})
}
