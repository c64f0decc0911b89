//go:build failover

package failover

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness/cluster"
	"github.com/sluicemq/sluice/test/harness/netns"
)

var failoversFlag = flag.Int("failovers", 2*len(masterFaults), "number of random fail-overs")

// A masterFault deposes a master under load.
type masterFault struct {
	name   string
	strike func(s *trial, master *cluster.Node) (repair func())
}

var masterFaults = []masterFault{
	{"kill", func(_ *trial, n *cluster.Node) func() {
		n.Kill()
		return n.Start
	}},
	{"power cut", func(s *trial, n *cluster.Node) func() {
		s.awaitClosed("a power cut", n.Disk.FS.Arm(s.rng.IntN(60)))
		cluster.CutPower(n)
		return n.Start
	}},
	{"silence", func(_ *trial, n *cluster.Node) func() {
		n.Unplug()
		return n.Plug
	}},
	{"pause", func(_ *trial, n *cluster.Node) func() {
		n.Pause()
		return n.Resume
	}},
	{"partition", func(s *trial, n *cluster.Node) func() {
		s.isolate(n)
		return s.network.Heal
	}},
	{"one-way partition", func(s *trial, n *cluster.Node) func() {
		deaf := s.rng.IntN(2) == 0
		for _, other := range cluster.Without(s.Nodes, n) {
			from, to := n.Host, other.Host
			if deaf {
				from, to = to, from
			}
			s.network.Set(from, to, netns.Quality{Loss: 1})
		}
		return s.network.Heal
	}},
	{"wipe", func(_ *trial, n *cluster.Node) func() {
		n.Kill()
		n.WipeStore()
		return n.Start
	}},
	{"graceful stop", func(_ *trial, n *cluster.Node) func() {
		n.Stop()
		return n.Start
	}},
}

// Each cluster suffers every fault once, in a random order. Its hosts run the controllers too, so some faults
// also hit the Raft leader.
func TestRandomFailovers(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(*seedFlag, 0))
	for i, left := 0, *failoversFlag; left > 0; i, left = i+1, left-len(masterFaults) {
		faults := slices.Clone(masterFaults)
		rng.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
		faults, l := faults[:min(left, len(faults))], []layout{brokers, sidecars}[i%2]
		t.Run(fmt.Sprintf("%d %s", i+1, l), func(t *testing.T) {
			t.Parallel()
			runFaults(t, l, faults)
		})
	}
}

func runFaults(t *testing.T, l layout, faults []masterFault) {
	s, master := newLoadedTrial(t, l, cluster.Options{LossyDisks: true})
	for _, fault := range faults {
		began, old := time.Now(), master
		t.Logf("%s of %s", fault.name, old)
		master = s.failOver(old, fault.strike(s, old))
		t.Logf("%s is the master, and all are in sync after %v", master, time.Since(began).Round(100*time.Millisecond))
	}
	s.verify()
}
