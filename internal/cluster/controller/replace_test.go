package controller

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// proveVote checks that the voter counts for the quorum, and that no former one does.
func (b *testbed) proveVote(voter *host, version int64) {
	b.t.Helper()
	leader, _ := b.roles()
	if servers := leader.configuration(); len(servers) != 3 || !servers.hasVoter(voter.self.Store) {
		b.t.Fatalf("the servers are %+v", servers)
	}
	others := slices.DeleteFunc(b.running(), func(h *host) bool { return h == voter })
	others[0].crash()
	b.put("g")
	b.awaitVersion("g", version)
}

func TestWipedVoterHasNoVote(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		leader, followers := b.roles()
		stale, wiped := followers[0], followers[1]
		stale.isolate(true)
		b.put("g")
		wiped.wipe()
		leader.crash()
		stale.isolate(false)
		// With the wiped voter's vote, the stale one would lead without the committed record.
		time.Sleep(time.Minute)
		if last, _ := wiped.storage.LastIndex(); stale.leads() || last != 0 || wiped.Status().State != Uninitialized {
			b.t.Fatalf("the wiped voter took part: %+v", wiped.Status())
		}
		leader.start()
		b.roles()
		b.await("record", 5*time.Second, func() bool { return stale.table.Get("g").Version == 1 })
		stale.awaitProblem("has lost its state")
		wiped.awaitProblem("sluice controller replace")
		wantError(b.t, wiped.Init(b.t.Context()), "exists already", "sluice controller replace")
	})
}

func TestReplaceRunsOnAnyController(t *testing.T) {
	for on := range 3 {
		simulateCluster(t, func(b *testbed) {
			b.put("g")
			lost, _ := b.roles()
			lost.wipe()
			runner := b.hosts[(slices.Index(b.hosts, lost)+on)%3]
			b.must(runner.Replace(b.t.Context(), lost.options.ID, ""))
			b.awaitHealthy()
			lost.stop()
			lost.start()
			b.proveVote(lost, 2)
		})
	}
}

func TestReplaceRefuses(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		ctx := b.t.Context()
		leader, followers := b.roles()
		for _, h := range b.hosts {
			before := leader.configuration()
			if err := followers[0].Replace(ctx, h.options.ID, ""); err != nil || !slices.Equal(leader.configuration(), before) {
				b.t.Errorf("replacing a voter by itself: %v; the voters were %v and are %v", err, before, leader.configuration())
			}
			twin := b.add(Peer{h.options.ID, "127.0.0.1:9100"}, []Peer{{h.options.ID, "127.0.0.1:9100"}})
			twin.start()
			wantError(b.t, followers[0].Replace(ctx, h.options.ID, twin.Addr()), "alive with its state", "stop it first")
			twin.stop()
		}
		wantError(b.t, leader.Replace(ctx, "", ""), "name the voter")
		wantError(b.t, leader.Replace(ctx, "x", ""), "the voters are")
		lost := followers[1]
		lost.stop()
		wantError(b.t, leader.Replace(ctx, lost.options.ID, "nonsense"), "not host:port")
		wantError(b.t, leader.Replace(ctx, lost.options.ID, ""), "start a controller", "refused")
		wantError(b.t, leader.Replace(ctx, lost.options.ID, followers[0].Addr()), "has the id")
		lost.options.Peers, lost.options.Memory = nil, new(MemoryState)
		lost.start()
		wantError(b.t, leader.Replace(ctx, lost.options.ID, ""), "another cluster")
		leader.awaitProblem("another cluster")
	})
}

func TestReplaceAtANewAddress(t *testing.T) {
	for _, keepsState := range []bool{false, true} {
		simulateCluster(t, func(b *testbed) {
			b.put("g")
			a, c := b.hosts[0], b.hosts[2]
			c.stop()
			peers := []Peer{a.options.Peers[0], a.options.Peers[1], {"c", "127.0.0.1:9100"}}
			moved := b.add(peers[2], peers)
			if keepsState {
				moved.options.Memory = c.options.Memory
			}
			moved.start()
			b.must(a.Replace(b.t.Context(), "c", peers[2].Address))
			a.awaitProblem("the cluster uses")
			if !keepsState {
				c.start()
				c.awaitProblem("has no vote")
				c.stop()
			}
			for _, h := range b.hosts[:2] {
				h.stop()
				h.options.Peers = peers
				h.start()
				b.roles()
			}
			b.awaitHealthy()
			b.proveVote(moved, 2)
		})
	}
}

func TestReplaceCompletesAfterAPartialFailure(t *testing.T) {
	fixture.Slow(t)
	for steps := 1; steps <= 3; steps++ {
		for _, wipedAgain := range []bool{false, true} {
			simulateCluster(t, func(b *testbed) {
				leader, followers := b.roles()
				lost := followers[0]
				old := lost.self
				lost.wipe()
				r := leader.member.Load().raft
				for _, step := range []func() raft.Future{
					func() raft.Future { b.must(lost.admit(leader.clusterID(), nil)); return r.Barrier(0) },
					func() raft.Future { return r.AddNonvoter(lost.self.raftID(), lost.self.raftAddress(), 0, 0) },
					func() raft.Future { return r.RemoveServer(old.raftID(), 0, 0) },
				}[:steps] {
					b.must(step().Error())
				}
				if wipedAgain {
					lost.wipe()
				}
				leader.crash()
				leader.start()
				leader.awaitProblem("sluice controller replace")
				b.must(leader.Replace(b.t.Context(), old.ID, ""))
				b.awaitHealthy()
				b.proveVote(lost, 1)
			})
		}
	}
}
