package controller

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// copyState returns a copy of the state directory of a stopped host.
func (h *host) copyState() string {
	dir := h.bed.t.TempDir()
	h.bed.must(os.CopyFS(dir, os.DirFS(h.options.Dir)))
	return dir
}

func TestRestoredVoterUndoesNoEntry(t *testing.T) {
	fixture.Slow(t)
	for _, delay := range []time.Duration{0, 2200 * time.Millisecond} {
		simulateDeclared(t, func(b *testbed) {
			b.useDirectories()
			b.startAll()
			b.awaitHealthy()
			complete, followers := b.roles()
			restored, lagging := followers[0], followers[1]
			restored.stop()
			backup := restored.copyState()
			restored.start()
			b.awaitHealthy()
			lagging.stop()
			b.put("g")
			restored.crash()
			complete.crash()

			restored.options.Dir = backup
			restored.start()
			lagging.start()
			time.Sleep(delay)
			complete.start()
			b.awaitHealthy()
			b.awaitVersion("g", 1)
		})
	}
}

func TestStartingVotersElectWithoutOneThatIsDown(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		b.put("g")
		b.stopAll()
		b.hosts[0].start()
		b.hosts[1].start()
		b.put("g")
		b.awaitVersion("g", 2)
	})
}

func TestCopyOfARunningVoterTakesNoPart(t *testing.T) {
	fixture.Slow(t)
	for _, ownAddress := range []bool{false, true} {
		simulateDeclared(t, func(b *testbed) {
			b.useDirectories()
			b.startAll()
			b.awaitHealthy()
			leader, followers := b.roles()
			original, other := followers[0], followers[1]
			original.stop()
			self, peers := Peer{original.options.ID, "127.0.0.1:9100"}, slices.Clone(original.options.Peers)
			if ownAddress {
				peers[slices.Index(b.hosts, original)] = self
			}
			twin := b.add(self, peers)
			twin.options.Dir, twin.options.Memory, twin.options.Bootstrap = original.copyState(), nil, true
			original.start()
			twin.start()
			twin.awaitProblem("another process runs as voter")
			time.Sleep(5 * time.Second)
			wantError(b.t, leader.Replace(b.t.Context(), self.ID, self.Address), "alive with its state")
			if stored := leader.configuration().peers(); !slices.Equal(stored, leader.options.Peers) {
				b.t.Errorf("the voters are %v", stored)
			}
			if m := twin.member.Load(); twin.supports(m, m.position()) {
				b.t.Error("the copy would stand for election")
			}
			twin.stop()
			leader.crash()
			b.put("g")
			b.await("record", 5*time.Second, func() bool { return other.table.Get("g").Version == 1 })
		})
	}
}
