package spool

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A repairModel is a follower that copies a damaged log, and may fetch from the damaged and from an intact one.
type repairModel struct {
	t               *testing.T
	rng             *rand.Rand
	intact, damaged *Spool
	follower        *Spool
	o               Options
	disk            *faultfs.FS
	intactIsDown    bool
}

var errPeerIsDown = errors.New("the peer is down")

func (m *repairModel) peers(ctx context.Context) iter.Seq[Fetch] {
	sources := slices.Collect(peersOf(m.damaged, m.intact)(ctx))
	if m.intactIsDown {
		sources[1] = func(int64, int64) (int64, []byte, error) { return 0, nil, errPeerIsDown }
	}
	return slices.Values(sources)
}

func (m *repairModel) open() {
	var err error
	m.disk, err = faultfs.New(m.o.Dir)
	must(m.t, err)
	m.o.FS, m.o.Peers = m.disk, m.peers
	m.follower = openRole(m.t, m.o, Follower)
}

// copyLog appends the next piece of the damaged log, as a slave does.
func (m *repairModel) copyLog() {
	from := m.follower.End()
	data, next, err := m.damaged.ReadRaw(nil, from, 1+m.rng.IntN(8<<10))
	must(m.t, err)
	appendRaw := m.follower.AppendRaw
	if end := from + int64(len(data)); end < next && !m.damaged.EndsSegment(end-8) {
		appendRaw = m.follower.AppendToDamage
	}
	_, err = appendRaw(from, data)
	must(m.t, err)
}

func (m *repairModel) step() {
	switch m.rng.IntN(12) {
	case 0, 1:
		commitAll(m.t, m.follower)
	case 2, 3:
		m.intactIsDown = m.rng.IntN(3) > 0
		if err := m.follower.repair(m.t.Context()); !errors.Is(err, errPeerIsDown) {
			must(m.t, err)
		}
	case 4:
		expirePatience(m.follower)
	case 5:
		must(m.t, m.follower.stop())
		m.open()
	case 6:
		m.o.Dir = filepath.Join(m.t.TempDir(), "image")
		must(m.t, errors.Join(m.disk.Crash(m.rng, m.o.Dir), m.follower.Close()))
		m.open()
	default:
		m.copyLog()
	}
	if !m.follower.log.CheckFiles() {
		m.t.Fatal(m.follower.log.Failure())
	}
}

// expirePatience lets the readers skip all listed ranges.
func expirePatience(s *Spool) {
	for _, r := range s.dir.Repairs() {
		s.dir.UpdateRepair(r.From, func(r *storedir.Repair) { r.Found = r.Found.Add(-repairPatience) })
	}
	s.postponeRepairs()
}

// damagedCopy returns a copy of a log that lacks one segment and some records, and has stopped waiting for them.
func damagedCopy(t *testing.T, rng *rand.Rand, source *Spool, offsets []int64, o Options) *Spool {
	o.Dir = t.TempDir()
	s := openRole(t, o, Follower)
	ship(t, source, s, 1<<20)
	commitAll(t, s)
	must(t, s.stop())
	files := globSorted(t, o.Dir, "commitlog", "*")
	for range 3 {
		at := offsets[rng.IntN(len(offsets)-1)] + rng.Int64N(90)
		overwrite(t, files[at/o.SegmentBytes], int(at%o.SegmentBytes), []byte("damage"))
	}
	must(t, os.Remove(files[rng.Int64N(source.End()/o.SegmentBytes)]))
	s = openRole(t, o, Follower)
	for at := int64(0); at < s.End(); expirePatience(s) {
		var err error
		_, at, err = s.ReadRaw(nil, at, 1<<20)
		must(t, err)
	}
	return s
}

func TestEveryOrderOfCopyAndRepairEndsWithAllMessages(t *testing.T) {
	fixture.Slow(t)
	const n = 400
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				source, offsets, o := repairFixture(t, n)
				m := &repairModel{t: t, rng: rand.New(rand.NewPCG(seed, 1)), intact: source, o: o}
				m.damaged = damagedCopy(t, m.rng, source, offsets, o)
				for m.open(); m.follower.End() < source.End(); {
					m.step()
				}
				m.intactIsDown = false
				must(t, m.follower.repair(t.Context()))
				commitAll(t, m.follower)
				if m.follower.checkpoints.rebuild {
					must(t, m.follower.stop())
					m.open()
				}
				wantRepaired(t, m.follower, n)
				for _, loss := range m.follower.Losses() {
					if loss.Topic == "" { // a queue's gap stays reported, because a consumer may have passed it
						t.Errorf("loss %v", loss)
					}
				}
			})
		})
	}
}
