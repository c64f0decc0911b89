package controller

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// simulateDeclared runs test with three controllers that bootstrap themselves, and have not started.
func simulateDeclared(t *testing.T, test func(*testbed)) {
	t.Helper()
	simulate(t, 3, func(b *testbed) {
		for _, h := range b.hosts {
			h.options.Bootstrap = true
		}
		test(b)
	})
}

// useDirectories gives all hosts a state directory. They must not have started.
func (b *testbed) useDirectories() {
	for _, h := range b.hosts {
		h.options.Dir, h.options.Memory = b.t.TempDir(), nil
	}
}

func (b *testbed) stopAll() {
	for _, h := range b.hosts {
		h.stop()
	}
}

func TestBootstrapWaitsForAllVoters(t *testing.T) {
	simulateDeclared(t, func(b *testbed) {
		b.hosts[0].start()
		b.hosts[1].start()
		time.Sleep(10 * time.Second)
		for _, h := range b.running() {
			h.awaitProblem(`cannot reach "c"`)
			if h.clusterID() != "" {
				b.t.Fatal("two of three voters formed a cluster")
			}
		}
		b.hosts[2].start()
		b.awaitHealthy()
		b.put("g")
		b.proveVote(b.hosts[2], 2)
	})
}

func TestBootstrapCompletesAfterAPartialFailure(t *testing.T) {
	for broken := range 3 {
		simulateDeclared(t, func(b *testbed) {
			disks := b.startOnFaultyDisks()
			disks[broken].failing.Store(int32(failIdentity))
			time.Sleep(5 * time.Second)
			disks[broken].failing.Store(0)
			b.awaitHealthy()
			b.proveVote(b.hosts[broken], 1)
		})
	}
}

func TestBootstrapTakesBackEachWipedVoter(t *testing.T) {
	simulateDeclared(t, func(b *testbed) {
		b.startAll()
		b.awaitHealthy()
		b.put("g")
		for _, h := range b.hosts {
			h.wipe()
			b.awaitHealthy()
			b.awaitVersion("g", 1)
		}
		b.proveVote(b.hosts[2], 2)
	})
}

// A Raft leader without the option stands for one of an earlier version.
func TestWipedVoterAsksALeaderThatDoesNotBootstrap(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		_, followers := b.roles()
		followers[0].options.Bootstrap = true
		followers[0].wipe()
		b.awaitHealthy()
		b.proveVote(followers[0], 1)
	})
}

func TestBootstrapFormsNoSecondCluster(t *testing.T) {
	fixture.Slow(t)
	for kept := range 3 {
		simulateDeclared(t, func(b *testbed) {
			b.startAll()
			b.awaitHealthy()
			b.put("g")
			survivor := b.hosts[kept]
			wiped := slices.Delete(slices.Clone(b.hosts), kept, kept+1)
			survivor.isolate(true)
			wiped[0].wipe()
			wiped[1].wipe()
			for _, isolated := range []bool{true, false} {
				survivor.isolate(isolated)
				time.Sleep(10 * time.Second)
				if wiped[0].clusterID() != "" || wiped[1].clusterID() != "" || survivor.leads() {
					b.t.Fatalf("a wiped majority has a cluster: %+v", wiped[0].Status())
				}
			}
			for _, h := range b.hosts {
				h.awaitProblem("remove their state directories and start them")
			}
			survivor.wipe()
			b.awaitHealthy()
			b.awaitVersion("g", 0)
		})
	}
}

func TestBootstrapReplacesDamagedState(t *testing.T) {
	simulateDeclared(t, func(b *testbed) {
		b.useDirectories()
		b.startAll()
		b.put("g")
		h := b.hosts[1]
		h.stop()
		b.must(os.Truncate(filepath.Join(h.options.Dir, stateFile), 100))
		h.start()
		b.awaitHealthy()
		b.awaitVersion("g", 1)
		_, err := os.Stat(filepath.Join(h.options.Dir, damagedFile))
		b.must(err)
	})
}

func TestConfiguredAddressesDecide(t *testing.T) {
	for name, ports := range map[string][]int{"all new": {9101, 9102, 9103}, "rotated": {9002, 9003, 9001}, "one new": {9001, 9002, 9103}} {
		t.Run(name, func(t *testing.T) {
			simulateCluster(t, func(b *testbed) {
				b.put("g")
				b.stopAll()
				var peers []Peer
				for i, h := range b.hosts {
					peers = append(peers, Peer{h.options.ID, fmt.Sprint("127.0.0.1:", ports[i])})
				}
				for i, h := range b.hosts {
					h.options.Listen, h.options.Peers = peers[i].Address, peers
				}
				b.startAll()
				b.awaitHealthy()
				for _, h := range b.hosts { // earlier versions call only the stored addresses
					if stored := h.configuration().peers(); !slices.Equal(stored, peers) {
						b.t.Errorf("%s has stored %v", h.options.ID, stored)
					}
				}
				b.proveVote(b.hosts[2], 2)
			})
		})
	}
}
