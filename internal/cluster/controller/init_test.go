package controller

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
)

func TestSingleVoterInitializesItselfAndKeepsItsState(t *testing.T) {
	simulate(t, 1, func(b *testbed) {
		h := b.hosts[0]
		h.options.Dir, h.options.Memory = b.t.TempDir(), nil
		h.start()
		b.await("Raft leader", 100*time.Millisecond, h.leads)
		b.put("g")
		if err := h.commit(election.Record{Group: "g", Version: 1}); !errors.Is(err, errStale) {
			b.t.Errorf("a stale record gave %v", err)
		}
		wantError(b.t, h.Init(b.t.Context()), "initializes itself")
		h.stop()
		h.options.Listen = "127.0.0.1:0"
		h.start()
		b.awaitHealthy()
		b.awaitVersion("g", 1)
	})
}

func TestInitFormsOneCluster(t *testing.T) {
	simulate(t, 3, func(b *testbed) {
		b.startAll()
		time.Sleep(10 * time.Second)
		for _, h := range b.hosts {
			if s := h.Status(); s.State != Uninitialized || s.Leader != "" || len(s.Voters) != 3 || !strings.Contains(s.Problem, "sluice controller init") {
				b.t.Fatalf("before init: %+v", s)
			}
		}
		b.must(b.hosts[1].Init(b.t.Context()))
		if s := b.hosts[1].Status(); s.Problem != "" {
			b.t.Errorf("after init: %+v", s)
		}
		b.awaitHealthy()
		leader, followers := b.roles()
		for _, h := range followers {
			s := h.Status()
			marked := slices.IndexFunc(s.Voters, func(v Voter) bool { return v.Leader })
			if s.State != Follower || s.Leader != leader.options.ID || s.LeaderAdmin != leader.options.AdminAddress || s.Voters[marked].ID != s.Leader {
				b.t.Errorf("%+v", s)
			}
			wantError(b.t, h.commit(election.Record{Group: "g", Version: 1}), "not the leader")
		}
		b.put("g")
		b.awaitVersion("g", 1)
		wantError(b.t, leader.Init(b.t.Context()), "exists already")
	})
}

func TestInitOnAllVotersAtOnce(t *testing.T) {
	simulate(t, 5, func(b *testbed) {
		b.startAll()
		errs := make([]error, len(b.hosts))
		var running sync.WaitGroup
		for i, h := range b.hosts {
			running.Go(func() { errs[i] = h.Init(b.t.Context()) })
		}
		running.Wait()
		if !slices.Contains(errs, nil) {
			b.t.Fatal(errs)
		}
		for _, err := range errs {
			if err != nil {
				wantError(b.t, err, "exists already")
			}
		}
		b.awaitHealthy()
	})
}

func TestInitChangesNothingUnlessAllVotersAgree(t *testing.T) {
	for want, spoil := range map[string]func(*host){
		"connection refused": func(*host) {},
		"no response in time": func(h *host) {
			h.start()
			h.isolate(true)
		},
		"must be the same on every voter": func(h *host) {
			h.options.Peers = h.options.Peers[1:]
			h.start()
		},
		`has the id "x"`: func(h *host) {
			h.options.ID, h.options.Peers = "x", nil
			h.start()
		},
		"only one of the two sides has access.peer_secret_file": func(h *host) {
			h.options.Secrets = [][]byte{[]byte("secret")}
			h.start()
		},
	} {
		simulate(t, 3, func(b *testbed) {
			b.hosts[0].start()
			b.hosts[1].start()
			spoil(b.hosts[2])
			wantError(b.t, b.hosts[0].Init(b.t.Context()), `"c"`, want)
			if b.hosts[0].clusterID() != "" || b.hosts[1].clusterID() != "" {
				b.t.Errorf("%s: a voter was initialized", want)
			}
		})
	}
}

func TestInitCompletesAfterAPartialFailure(t *testing.T) {
	for broken := range 3 {
		simulate(t, 3, func(b *testbed) {
			disks := b.startOnFaultyDisks()
			disks[broken].failing.Store(int32(failIdentity))
			wantError(b.t, b.hosts[0].Init(b.t.Context()), "no space", "again")
			disks[broken].failing.Store(0)
			time.Sleep(10 * time.Second)
			b.must(b.hosts[2].Init(b.t.Context()))
			b.awaitHealthy()
			b.put("g")
			b.awaitVersion("g", 1)
		})
	}
}

func TestLostMajorityNeedsAllVotersWiped(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		b.put("g")
		b.hosts[1].wipe()
		b.hosts[2].wipe()
		b.hosts[0].awaitProblem(b.hosts[0].startOver())
		for _, h := range b.hosts {
			wantError(b.t, h.Init(b.t.Context()), "exists already", h.startOver())
			wantError(b.t, h.Replace(b.t.Context(), "b", ""), "no quorum", h.startOver())
		}
		b.hosts[0].wipe()
		b.must(b.hosts[0].Init(b.t.Context()))
		b.awaitHealthy()
		b.awaitVersion("g", 0)
	})
}

func TestSingleVoterTurnedIntoThreeFormsNoSecondCluster(t *testing.T) {
	simulate(t, 3, func(b *testbed) {
		a := b.hosts[0]
		peers := a.options.Peers
		a.options.Peers = nil
		a.start()
		b.put("g")
		a.stop()
		a.options.Peers = peers
		b.startAll()
		a.awaitProblem("the cluster consists of")
		b.hosts[1].awaitProblem("a cluster without this voter")
		for _, h := range b.hosts {
			wantError(b.t, h.Init(b.t.Context()), "exists already", "change the set of voters")
			wantError(b.t, h.Replace(b.t.Context(), "b", ""), "change the set of voters")
		}
	})
}

func TestStoredVotersOutlastChangedPeers(t *testing.T) {
	for want, change := range map[string]func([]Peer) []Peer{
		"the cluster uses":              func(p []Peer) []Peer { return []Peer{p[0], p[1], {"c", "127.0.0.1:1"}} },
		"the cluster consists of":       func(p []Peer) []Peer { return p[:2] },
		`"d=127.0.0.1:1"], but the`:     func(p []Peer) []Peer { return append(slices.Clone(p), Peer{"d", "127.0.0.1:1"}) },
		"controller.peers is [], but t": func([]Peer) []Peer { return nil },
	} {
		simulateCluster(t, func(b *testbed) {
			a := b.hosts[0]
			a.stop()
			a.options.Peers = change(a.options.Peers)
			a.start()
			a.awaitProblem(want)
			b.put("g")
			b.awaitVersion("g", 1)
			if voters, _ := a.cluster(); voters != 3 {
				b.t.Errorf("%s: %d voters", want, voters)
			}
		})
	}
}
