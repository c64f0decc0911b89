package controller

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// The writes that a faultyDisk can fail.
const (
	failIdentity = 1 << iota
	failTerm
	failLog
)

type faultyDisk struct {
	storage
	failing atomic.Int32
}

func (d *faultyDisk) Set(key, value []byte) error {
	if d.failing.Load()&failIdentity != 0 && string(key) == identityKey {
		return syscall.ENOSPC
	}
	return d.storage.Set(key, value)
}

func (d *faultyDisk) SetUint64(key []byte, n uint64) error {
	if d.failing.Load()&failTerm != 0 {
		return syscall.ENOSPC
	}
	return d.storage.SetUint64(key, n)
}

func (d *faultyDisk) StoreLogs(entries []*raft.Log) error {
	if d.failing.Load()&failLog != 0 {
		return syscall.ENOSPC
	}
	return d.storage.StoreLogs(entries)
}

func (b *testbed) startOnFaultyDisks() (disks []*faultyDisk) {
	for _, h := range b.hosts {
		h.open()
		disk := &faultyDisk{storage: h.storage}
		h.storage, disks = disk, append(disks, disk)
		h.run()
	}
	return disks
}

func TestFailingDiskTakesOnlyItsVoterOut(t *testing.T) {
	for _, failure := range []int32{failLog, failLog | failTerm} {
		simulate(t, 3, func(b *testbed) {
			disks := b.startOnFaultyDisks()
			b.must(b.hosts[0].Init(b.t.Context()))
			b.put("g")
			leader, _ := b.roles()
			disk := disks[leader.options.ID[0]-'a']
			disk.failing.Store(failure)
			wantError(b.t, leader.commit(election.Record{Group: "g", Version: 2}), "no space")
			leader.awaitProblem("no space")
			time.Sleep(10 * time.Second)
			b.put("g")
			disk.failing.Store(0)
			b.awaitHealthy()
			b.awaitVersion("g", 2)
		})
	}
}

// Raft panics if it cannot save a new term.
func TestFailureToSaveTheTermEndsNoProcess(t *testing.T) {
	simulate(t, 3, func(b *testbed) {
		disks := b.startOnFaultyDisks()
		b.must(b.hosts[0].Init(b.t.Context()))
		b.awaitHealthy()
		for _, d := range disks {
			d.failing.Store(failTerm)
		}
		leader, followers := b.roles()
		leader.crash()
		b.await("report of the failure", 10*time.Second, func() bool {
			return strings.Contains(followers[0].Status().Problem+followers[1].Status().Problem, "no space")
		})
		for _, d := range disks {
			d.failing.Store(0)
		}
		b.put("g")
	})
}

func TestDeadRaftLeaderIsReplaced(t *testing.T) {
	fixture.Slow(t)
	simulateCluster(t, func(b *testbed) {
		const rounds = 20
		var total time.Duration
		for range rounds {
			leader, _ := b.roles()
			leader.isolate(true)
			start := time.Now()
			b.await("new Raft leader", 10*time.Second, func() bool {
				next, _ := b.roles()
				return next != leader
			})
			total += time.Since(start)
			b.put("g")
			leader.crash()
			leader.start()
			b.awaitHealthy()
		}
		b.awaitVersion("g", rounds)
		if total > rounds*2*time.Second {
			b.t.Errorf("an election took %v of virtual time on average", total/rounds)
		}
		b.t.Log(total / rounds)
	})
}

func TestIsolatedLeaderCommitsNothing(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		old, _ := b.roles()
		old.isolate(true)
		wantError(b.t, old.commit(election.Record{Group: "g", Version: 1, Term: 7}), "leadership lost")
		old.awaitProblem("no quorum: voters")
		b.put("g")
		leader, _ := b.roles()
		term := leader.member.Load().raft.CurrentTerm()
		time.Sleep(time.Minute)
		old.isolate(false)
		b.awaitHealthy()
		b.awaitVersion("g", 1)
		if old.table.Get("g").Term != 0 || !leader.leads() || leader.member.Load().raft.CurrentTerm() != term {
			b.t.Error("the returning voter kept its entry or caused an election")
		}
	})
}

func TestStopHandsTheLeadershipToALiveVoter(t *testing.T) {
	for _, down := range []int{-1, 0, 3} {
		simulate(t, 5, func(b *testbed) {
			b.startAll()
			b.must(b.hosts[0].Init(b.t.Context()))
			b.awaitHealthy()
			leader, followers := b.roles()
			if down >= 0 {
				followers[down].isolate(true)
			}
			start := time.Now()
			leader.stop()
			b.put("g")
			if took := time.Since(start); took >= defaultTimeout/5 {
				b.t.Errorf("the voters waited %v for a heartbeat", took)
			}
		})
	}
}

func TestStopEndsPendingCommitsAndWaitsForNoSilentVoter(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		leader, _ := b.roles()
		leader.isolate(true)
		var commits sync.WaitGroup
		for i := range 100 {
			c := leader.Controller
			commits.Go(func() {
				if c.commit(election.Record{Group: fmt.Sprint(i), Version: 1}) == nil {
					b.t.Error("committed without a quorum")
				}
			})
		}
		start := time.Now()
		leader.stop()
		commits.Wait()
		if took := time.Since(start); took > time.Second {
			b.t.Errorf("the stop took %v of virtual time", took)
		}
	})
}

func TestVoterCountsAtOnceAfterALongAbsenceAndFillsNoLog(t *testing.T) {
	fixture.Slow(t)
	simulateCluster(t, func(b *testbed) {
		_, followers := b.roles()
		followers[0].stop()
		before := len(b.log.String())
		b.put("g")
		time.Sleep(2 * time.Minute)
		if logged := b.log.String()[before:]; strings.Count(logged, "\n") > 8 || !strings.Contains(logged, "raft: failed to heartbeat") {
			b.t.Errorf("the log during the absence:\n%s", logged)
		}
		followers[0].start()
		b.await("caught-up voter", time.Second, func() bool { return followers[0].table.Get("g").Version == 1 })
		followers[1].crash()
		b.put("g")
	})
}

func TestLogIsCompactedAndSnapshotsRestoreTheTable(t *testing.T) {
	fixture.Slow(t)
	const groups, versions = 500, 5
	simulate(t, 3, func(b *testbed) {
		for _, h := range b.hosts {
			h.options.Dir, h.options.Memory = b.t.TempDir(), nil
		}
		b.startAll()
		b.must(b.hosts[0].Init(b.t.Context()))
		leader, followers := b.roles()
		followers[0].stop()
		var commits sync.WaitGroup
		for g := range groups {
			commits.Go(func() {
				for v := range int64(versions) {
					if err := leader.commit(election.Record{Group: fmt.Sprint(g), Version: v + 1}); err != nil {
						b.t.Error(err)
					}
				}
			})
		}
		commits.Wait()
		b.await("compaction", time.Minute, func() bool {
			first, _ := leader.storage.FirstIndex()
			return first > groups*versions-snapshotEntries
		})
		check := func() {
			b.put("last")
			newest, _ := b.roles()
			b.awaitVersion("last", newest.table.Get("last").Version)
			for g := range groups {
				b.awaitVersion(fmt.Sprint(g), versions)
			}
		}
		followers[0].start() // it needs the leader's snapshot
		check()
		for _, h := range b.hosts {
			h.stop()
		}
		b.startAll()
		check()
	})
}
