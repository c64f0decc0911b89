package controller

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/election"
	"github.com/sluicemq/sluice/internal/cluster/replica/wire"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// connectReplica connects one replica to all hosts. The returned function stops it.
func (b *testbed) connectReplica() (client *election.Client, stop func()) {
	o := election.ClientOptions{
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return wire.Security{}.DialController(ctx, b.network, address)
		},
		Report: func() election.Report {
			return election.Report{Group: "watcher", Member: election.Member{Copy: election.Copy{Store: "s"}}, Incarnation: "run"}
		},
	}
	for _, h := range b.hosts {
		o.Controllers = append(o.Controllers, h.options.Listen)
	}
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	client = election.NewClient(o)
	running.Go(func() { client.Run(ctx) })
	return client, func() { cancel(); running.Wait() }
}

// awaitWarning waits until a replica warns of exactly one controller.
func (b *testbed) awaitWarning(client *election.Client, part string) {
	b.t.Helper()
	b.await("warning at the replica", 3*time.Second, func() bool {
		contact := client.Contact()
		return contact.Connected == 2 && len(contact.Problems) == 1 && strings.Contains(contact.Problems[0], part)
	})
}

func TestIdleLeaderNoticesAFaultOfItsDiskAndRecovers(t *testing.T) {
	fixture.Slow(t)
	for want, begin := range map[string]func(*testing.T, *directory) (end func()){
		"invalid page": func(t *testing.T, d *directory) func() {
			var content []byte
			must(t, d.exclusively(func() (err error) {
				content, err = os.ReadFile(d.path)
				return errors.Join(err, os.Truncate(d.path, 0))
			}))
			return func() { must(t, d.exclusively(func() error { return os.WriteFile(d.path, content, 0o600) })) }
		},
		"no such file": func(t *testing.T, d *directory) func() {
			must(t, os.Rename(d.path, d.path+".away"))
			return func() { must(t, os.Rename(d.path+".away", d.path)) }
		},
		"has not responded": func(_ *testing.T, d *directory) func() {
			d.busy <- struct{}{}
			return func() { <-d.busy }
		},
	} {
		t.Run(want, func(t *testing.T) {
			simulateDeclared(t, func(b *testbed) {
				b.useDirectories()
				b.startAll()
				b.put("g")
				client, stop := b.connectReplica()
				defer stop()
				time.Sleep(4 * time.Second)
				leader, followers := b.roles()
				end := sync.OnceFunc(begin(b.t, leader.storage.(*directory)))
				defer end()
				b.await("problem", probeInterval+diskTimeout, func() bool { return strings.Contains(leader.Status().Problem, want) })
				b.awaitWarning(client, leader.Addr()+" may be unable to vote")
				followers[0].awaitProblem("cannot use its state")
				b.put("g")
				end()
				b.await("recovery", 20*time.Second, func() bool { return client.Contact().Connected == 3 })
				b.awaitHealthy()
				b.proveVote(leader, 3)
			})
		})
	}
}

type fullDisk struct {
	storage
	full atomic.Bool
}

func (d *fullDisk) probe() error {
	if d.full.Load() {
		return errFull
	}
	return nil
}

func TestVoterWithAFullDiskHandsOverAndStillVotes(t *testing.T) {
	simulateDeclared(t, func(b *testbed) {
		disks := map[*host]*fullDisk{}
		for _, h := range b.hosts {
			h.open()
			disks[h] = &fullDisk{storage: h.storage}
			h.storage = disks[h]
			h.run()
		}
		b.awaitHealthy()
		leader, _ := b.roles()
		disks[leader].full.Store(true)
		b.await("hand-over", probeInterval+time.Second, func() bool { return !leader.leads() })
		leader.awaitProblem("its disk is full")
		for _, full := range []bool{true, false} {
			for _, d := range disks {
				d.full.Store(full)
			}
			time.Sleep(probeInterval + 2*time.Second)
			b.put("g")
		}
		b.awaitHealthy()
	})
}

func TestReplicasWarnOfAWipedVoter(t *testing.T) {
	simulateCluster(t, func(b *testbed) {
		client, stop := b.connectReplica()
		defer stop()
		_, followers := b.roles()
		followers[0].wipe()
		b.awaitWarning(client, "sluice controller replace")
	})
}

func TestReplacedStateFileIsNotUsed(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	s := mustOpen(t, dir)
	must(t, errors.Join(mustOpen(t, other).Close(), os.Rename(filepath.Join(other, stateFile), filepath.Join(dir, stateFile))))
	wantError(t, s.probe(), "has been replaced")
	wantError(t, s.reopen(), "other state", "restart")
	must(t, os.Remove(filepath.Join(dir, stateFile)))
	wantError(t, s.reopen(), "has been removed", "restart")
	must(t, s.Close())
}

// The steps are those of Raft, which deletes all but the last snapshotEntries after each snapshot.
func TestStateFileStopsGrowing(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	s := mustOpen(t, dir)
	for next := uint64(1); next < 30*snapshotEntries; next += snapshotEntries {
		must(t, errors.Join(s.StoreLogs(entries(next, snapshotEntries)), s.DeleteRange(0, next-1), s.probe()))
	}
	info, err := os.Stat(filepath.Join(dir, stateFile))
	must(t, errors.Join(err, s.Close()))
	if info.Size() > 2<<20 {
		t.Errorf("the file has %d bytes", info.Size())
	}
}
