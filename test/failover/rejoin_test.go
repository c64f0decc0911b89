//go:build failover

package failover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/test/harness/cluster"
)

// The consumers would see the tail if the master served it, before or after its restart.
func TestUncommittedTailIsNeverReadAfterARestart(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, old := newLoadedTrial(t, l, cluster.Options{Replication: "max_lag: 15s", SeparateControllers: true})
		leader := s.RaftLeader()
		s.isolate(old)
		mark := s.ledger.Mark()
		s.awaitTail(old)
		old.Kill()
		leader.Kill()
		cluster.Start(old, leader)
		s.failOver(old, func() {
			s.wantNoAcks(old, mark, "after the partition")
			s.network.Heal()
		})
		s.wantTruncation(old)
		s.Promote(old)
		s.verify()
	})
}

// wantTruncation demands that a replica has removed a tail of its log.
func (s *trial) wantTruncation(n *cluster.Node) {
	s.t.Helper()
	if kept, err := filepath.Glob(filepath.Join(n.StoreDir(), "quarantine", "truncated-*")); err != nil || len(kept) == 0 {
		s.t.Fatalf("%s has no truncated records in quarantine: %v", n, err)
	}
}

// TestTruncationSurvivesFaults in package spool cuts the power before every single step.
func TestTailDoesNotReturnAfterPowerCutsDuringTheRejoin(t *testing.T) {
	const cuts, mostCalls = 8, 12
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, old := newLoadedTrial(t, l, cluster.Options{Replication: "max_lag: 15s", SeparateControllers: true, LossyDisks: true})
		s.isolate(old)
		s.awaitTail(old)
		old.Disk.AwaitSynced()
		cluster.CutPower(old)
		s.failOver(old, func() {
			for cut := range cuts {
				s.isolate(old)
				old.Start()
				dead := old.Disk.FS.Arm(1 + cut*mostCalls/2 + s.rng.IntN(mostCalls))
				s.network.Heal()
				s.awaitClosed("a power cut", dead) // a slave under load keeps writing
				cluster.CutPower(old)
			}
			old.Start()
		})
		s.wantTruncation(old)
		s.Promote(old)
		s.verify()
	})
}

func (s *trial) awaitClosed(what string, c <-chan struct{}) {
	s.t.Helper()
	s.Await(what, func() error {
		select {
		case <-c:
			return nil
		default:
			return errors.New("it has not happened")
		}
	})
}

func TestSlavesRejoinAfterElectionsWithoutWrites(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		s := newTrial(t, l, cluster.Options{})
		elect := func() {
			old := s.AwaitInSync()
			old.Kill()
			s.Master(old)
			old.Start()
			s.Promote(old)
		}
		elect() // with an empty log
		end := s.send("idle", "before", nil) + 1
		before := s.readQueue("idle", end)
		elect()
		elect()
		if after := s.readQueue("idle", end); !after.equal(before) {
			t.Errorf("the queue was %v, and is %v", before, after)
		}
		s.startClients()
		s.verify()
	})
}

// The harmed replica was the master, and all return together, so that it could be elected again.
func TestHarmedReplicaTruncatesNoHealthyCopy(t *testing.T) {
	forBothLayouts(t, func(t *testing.T, l layout) {
		s, master := newLoadedTrial(t, l, cluster.Options{LossyDisks: true, Replication: "max_lag: 30s"})
		for _, harm := range []func(n *cluster.Node, committed int64){
			func(*cluster.Node, int64) {}, // only the power cut
			func(n *cluster.Node, _ int64) { n.WipeStore() },
			func(n *cluster.Node, committed int64) {
				n.EditStore(func(dir string) error { return zeroLog(dir, committed-1000) })
			},
		} {
			committed := master.Await("some messages", func(s replica.Status) bool { return s.Committed > 10_000 }).Committed
			healthy := cluster.Without(s.Replicas, master)
			cluster.CutPower(s.Nodes...)
			harm(master, committed)
			cluster.Start(healthy...)
			cluster.Start(cluster.Without(s.Nodes, healthy...)...)
			s.awaitAcks()
			master = s.AwaitInSync()
		}
		s.verify()
	})
}

// zeroLog overwrites a store's log from an offset on, as a disk does that has dropped flushed data.
func zeroLog(store string, from int64) error {
	files, err := filepath.Glob(filepath.Join(store, "commitlog", "0*"))
	if err != nil || len(files) == 0 {
		return fmt.Errorf("%s has no log: %w", store, err)
	}
	for _, file := range files {
		start, badName := strconv.ParseInt(filepath.Base(file), 10, 64)
		data, err := os.ReadFile(file)
		if err := errors.Join(badName, err); err != nil {
			return err
		}
		clear(data[min(max(from-start, 0), int64(len(data))):])
		if err := os.WriteFile(file, data, 0o600); err != nil {
			return err
		}
	}
	return nil
}
