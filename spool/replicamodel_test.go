package spool

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A pair is a leader and a follower on disks that can lose power, and a model of their common log.
type pair struct {
	t                *testing.T
	rng              *rand.Rand
	o                Options
	leader, follower *replica
	log              []modelRecord
	committed        int64
}

type replica struct {
	*Spool
	disk *faultfs.FS
}

type modelRecord struct {
	offset int64
	queue  int32
	body   string
}

// TestReplicationModel appends, ships, commits, cuts power and fails over at random. Committed records
// must survive everything, and no reader may ever see another.
func TestReplicationModel(t *testing.T) {
	fixture.Slow(t)
	replicationModel(t, 1)
}

func replicationModel(t *testing.T, seeds uint64) {
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			eachKindOfStore(t, func(t *testing.T, o Options) {
				o.QueueFileEntries = 16
				p := &pair{t: t, rng: newRand(seed), o: o}
				p.leader, p.follower = p.open(t.TempDir(), Leader, math.MaxInt64), p.open(t.TempDir(), Follower, math.MaxInt64)
				for step := range 300 {
					if p.step(step); t.Failed() {
						t.Fatalf("at step %d", step)
					}
				}
				ship(t, p.leader.Spool, p.follower.Spool, 4000)
				p.commit()
				for _, r := range []*replica{p.leader, p.follower} {
					p.check(r)
					shutDown(t, r.Spool, true)
					checkStore(t, r.o.Dir, 16, true)
				}
			})
		})
	}
}

// open opens a replica, and truncates it if its log ends after maxEnd.
func (p *pair) open(dir string, role Role, maxEnd int64) *replica {
	disk, err := faultfs.New(dir)
	must(p.t, err)
	o := p.o
	o.Dir, o.FS, o.Role = dir, disk, role
	s := mustOpen(p.t, o)
	if s.log.End() > maxEnd {
		must(p.t, s.Close())
		s, err = OpenRewound(o, maxEnd, nil, 0)
		must(p.t, err)
	}
	s.dir.HasBallast.Store(true) // saves copying it at each power cut
	p.t.Cleanup(func() { _ = s.Close() })
	if s.log.End() < p.committed {
		p.t.Fatalf("the log ends at %d, but %d was committed", s.log.End(), p.committed)
	}
	return &replica{s, disk}
}

// restart cuts a replica's power and opens what is left.
func (p *pair) restart(r *replica, role Role, maxEnd int64) *replica {
	dir := filepath.Join(p.t.TempDir(), "store")
	must(p.t, errors.Join(r.disk.Crash(p.rng, dir), r.Close()))
	return p.open(dir, role, maxEnd)
}

// elect makes one replica the leader. The other follows it from their last common record.
func (p *pair) elect(leader, other *replica) {
	p.leader = p.restart(leader, Leader, math.MaxInt64)
	end := p.leader.log.End()
	p.log = slices.DeleteFunc(p.log, func(r modelRecord) bool { return r.offset >= end })
	p.follower = p.restart(other, Follower, end)
}

func (p *pair) step(step int) {
	either := []*replica{p.leader, p.follower}[p.rng.IntN(2)]
	switch op := p.rng.IntN(100); {
	case op < 40:
		p.append(step)
	case op < 65:
		shipOnce(p.t, p.leader.Spool, p.follower.Spool, p.rng.IntN(8000))
	case op < 80:
		p.commit()
	case op < 85:
		_, err := either.FlushLocal(p.t.Context())
		must(p.t, err)
	case op < 91:
		runBackground(p.t, either.Spool)
	case op < 94:
		p.follower = p.restart(p.follower, Follower, math.MaxInt64)
	case op < 97:
		p.elect(p.leader, p.follower)
	default:
		p.elect(p.follower, p.leader)
	}
	p.check(p.leader)
	p.check(p.follower)
}

// runBackground is runOnce and a checkpoint for a replicated spool, where Flush would wait for Commit.
func runBackground(t *testing.T, s *Spool) {
	t.Helper()
	must(t, errors.Join(s.checkpoints.CatchUp(), indexAll(s), s.log.Preparer.PrepareNext()))
	s.retention.Pass(t.Context())
}

func (p *pair) append(step int) {
	var b Batch
	var added []modelRecord
	for range 1 + p.rng.IntN(4) {
		r := modelRecord{queue: p.rng.Int32N(3), body: fmt.Sprintf("%d-%0*d", step, p.rng.IntN(1500), len(added))}
		_, err := b.Add(p.leader.Queue("T", r.queue), msg(r.body))
		must(p.t, err)
		added = append(added, r)
	}
	must(p.t, p.leader.Append(&b))
	for i, r := range added {
		r.offset = b.Result(i).PhysicalOffset
		p.log = append(p.log, r)
	}
}

// commit commits what both replicas have flushed. The follower does not always hear of it.
func (p *pair) commit() {
	_, leaderErr := p.leader.FlushLocal(p.t.Context())
	flushed, followerErr := p.follower.FlushLocal(p.t.Context())
	must(p.t, errors.Join(leaderErr, followerErr, p.leader.Commit(flushed)))
	if p.committed = flushed; flushed == p.leader.log.End() || p.rng.IntN(4) > 0 {
		must(p.t, p.follower.Commit(flushed))
	}
}

func (p *pair) check(r *replica) {
	drain(p.t, r.Spool)
	if r.Committed() > p.committed || len(r.Losses()) > 0 {
		p.t.Errorf("role %d has committed %d of %d, with losses %v", r.o.Role, r.Committed(), p.committed, r.Losses())
	}
	want := make(map[int32][]string)
	for _, record := range p.log {
		if record.offset < r.Committed() {
			want[record.queue] = append(want[record.queue], record.body)
		}
	}
	for id := range int32(3) {
		if got := bodies(p.t, r.Spool, r.Queue("T", id)); !slices.Equal(got, want[id]) {
			p.t.Errorf("role %d reads %d messages of queue %d, want %d", r.o.Role, len(got), id, len(want[id]))
		}
	}
}
