package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/positions"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

type queueName struct {
	topic string
	id    int32
}

// groupQueues are the queues of a group. The earlier ones get more messages, so the later ones often expire.
var groupQueues = []queueName{{"busy", 0}, {"busy", 1}, {"slow", 0}, {"%LMQ%a", 0}, {"slow", 1}, {"rare", 0}, {"rare", 2}}

// A group is a leader that commits alone and a follower that may lag, with all messages of their queues.
type group struct {
	t                *testing.T
	rng              *rand.Rand
	o                Options
	leader, follower *replica
	bodies           map[queueName][]string // by queue offset
	// pruned is set while the follower, a former leader, may have deleted more than the leader.
	pruned bool
	short  bool // segments end before their files do
}

// TestPromotedFollowerEqualsLeader mixes appends, cursor moves, deletions, retention, seeding, rewinding
// and power cuts. A follower that has caught up and is promoted must have the leader's queues.
func TestPromotedFollowerEqualsLeader(t *testing.T) {
	fixture.Slow(t)
	followerModel(t, 0, 1)
}

func followerModel(t *testing.T, firstSeed, endSeed uint64) {
	for seed := firstSeed; seed < endSeed; seed++ {
		for kind := range uint64(5) {
			compress := kind == 4
			packed, keepUnread := kind&1 != 0 || compress, kind&2 != 0 || compress
			t.Run(fmt.Sprintf("seed=%d/packed=%v/keepUnread=%v/compress=%v", seed, packed, keepUnread, compress), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) {
					g := newGroup(t, newRand(4*seed+kind), packed, keepUnread, compress)
					for step := range 250 {
						if g.step(); t.Failed() {
							t.Fatalf("at step %d", step)
						}
					}
					g.compare()
				})
			})
		}
	}
}

func newGroup(t *testing.T, rng *rand.Rand, packed, keepUnread, compress bool) *group {
	o := testOptions(t, "")
	o.CompressBacklog = compress
	o.PackQueues, o.KeepUnread, o.QueueFileEntries, o.Index = packed, keepUnread, 8, index.Geometry{}
	o.Flush, o.PlainRecords, o.MaxAge = FlushMode(rng.IntN(2)), rng.IntN(2) == 0, time.Hour
	o.SegmentBytes = 16 << 10 << (2 * rng.IntN(2))
	g := &group{t: t, rng: rng, o: o, short: o.SegmentBytes > 16<<10, bodies: make(map[queueName][]string)}
	g.leader = g.open(t.TempDir(), Leader, Open)
	g.o.SegmentBytes, g.o.MaxBytes, g.o.PlainRecords = 16<<10, 128<<10, g.o.PlainRecords && rng.IntN(2) == 0
	g.append(5) // perhaps without the record CRCs that later ones have
	g.leader = g.restart(g.leader, Leader)
	g.follower = g.open(t.TempDir(), Follower, Open)
	g.seed()
	return g
}

func (g *group) open(dir string, role Role, open func(Options) (*Spool, error)) *replica {
	g.t.Helper()
	r, err := g.tryOpen(dir, role, open)
	must(g.t, err)
	return r
}

func (g *group) tryOpen(dir string, role Role, open func(Options) (*Spool, error)) (*replica, error) {
	disk, err := faultfs.New(dir)
	must(g.t, err)
	disk.SetFree(500e9)
	o := g.o
	o.Dir, o.FS, o.Role = dir, disk, role
	if role == Follower {
		if g.short { // the copies that simulate power cuts are not as sparse as the leader's files
			o.MaxBytes = 0
		}
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if strings.HasPrefix(filepath.Base(op.Name), "cursors.") {
				g.t.Errorf("a follower touches a cursor file: %+v", op)
			}
			return nil
		})
	}
	s, err := open(o)
	if err != nil {
		return nil, err
	}
	s.dir.HasBallast.Store(true) // saves copying it at each power cut
	g.t.Cleanup(func() { _ = s.Close() })
	if role == Leader {
		commitAll(g.t, s)
	}
	return &replica{s, disk}, nil
}

// crashed returns a directory with what a power cut would leave of r.
func (g *group) crashed(r *replica) string {
	dir := filepath.Join(g.t.TempDir(), "store")
	must(g.t, r.disk.Crash(g.rng, dir))
	return dir
}

func (g *group) restart(r *replica, role Role) *replica {
	dir := g.crashed(r)
	must(g.t, r.Close())
	return g.open(dir, role, Open)
}

func (g *group) step() {
	switch op := g.rng.IntN(100); {
	case op < 62:
		g.stepLeader()
	case op < 80:
		g.replicate(1 + g.rng.IntN(6))
	case op < 85:
		runBackground(g.t, g.follower.Spool)
	case op < 88:
		g.follower = g.restart(g.follower, Follower)
	case op < 89: // without its queues
		dir := g.crashed(g.follower)
		if g.follower.log.Base() == 0 {
			must(g.t, errors.Join(g.follower.Close(), os.RemoveAll(filepath.Join(dir, "queues")), os.RemoveAll(filepath.Join(dir, "consumequeue"))))
			g.follower = g.open(dir, Follower, Open)
		}
	case op < 91:
		g.leader = g.restart(g.leader, Leader)
	case op < 93:
		g.seed()
	case op < 96:
		g.failOver()
	default:
		g.compare()
	}
}

func (g *group) stepLeader() {
	s := g.leader.Spool
	switch op := g.rng.IntN(100); {
	case op < 50:
		g.append(1 + g.rng.IntN(12))
	case op < 70:
		for _, c := range s.queues.Cursors().All() {
			if left := c.Queue().DispatchedMax() - c.Offset(); c.Queue().Topic() == "busy" || g.rng.IntN(6) == 0 {
				c.Advance(c.Offset() + left - g.rng.Int64N(left/4+1))
			}
		}
		must(g.t, s.queues.Cursors().Save())
	case op < 78:
		topic := groupQueues[g.rng.IntN(len(groupQueues))].topic
		must(g.t, s.DeleteTopic(topic))
		maps.DeleteFunc(g.bodies, func(q queueName, _ []string) bool { return q.topic == topic })
	case op < 83: // everything expires
		must(g.t, s.log.EndSegmentIf(func(active *segment.Segment) bool { return s.End() > active.Base() }))
		commitAll(g.t, s)
		s.retention.NoteEnd()
		time.Sleep(2 * g.o.MaxAge)
		fallthrough
	default:
		runBackground(g.t, s)
	}
}

// append appends n messages, as far as the leader has space.
func (g *group) append(n int) {
	s := g.leader.Spool
	for range n {
		name := groupQueues[g.rng.IntN(1+g.rng.IntN(len(groupQueues)))]
		body := fmt.Sprintf("%d-%0*d", s.End(), g.rng.IntN(1500), 0)
		var b Batch
		var err error
		names := []queueName{name}
		if m := msg(body); message.IsLightQueue(name.topic) {
			names = append(names, groupQueues[0])
			m.SetProperty(message.PropertyInnerMultiDispatch, name.topic)
			_, err = b.AddLight(s.Queue("busy", 0), m, []*Queue{s.Queue(name.topic, 0)})
		} else {
			q := s.Queue(name.topic, name.id)
			if g.o.KeepUnread && name.id != 1 && len(q.Cursors()) == 0 {
				_, err = s.Cursor("reader", q, q.Max())
				must(g.t, errors.Join(err, s.queues.Cursors().Save()))
			}
			_, err = b.Add(q, m)
		}
		if err = errors.Join(err, s.Append(&b)); errors.Is(err, ErrFull) {
			break
		}
		must(g.t, err)
		for _, name := range names {
			g.bodies[name] = append(g.bodies[name], body)
		}
		commitAll(g.t, s)
	}
	commitAll(g.t, s)
}

func (g *group) seed() {
	var seed bytes.Buffer
	start, err := g.leader.WriteSeed(g.t.Context(), &seed)
	must(g.t, errors.Join(err, g.follower.Close()))
	g.follower = g.open(g.follower.o.Dir, Follower, func(o Options) (*Spool, error) { return OpenSeeded(o, &seed) })
	if g.pruned = false; g.follower.End() != start {
		g.t.Fatalf("the seeded log ends at %d, want %d", g.follower.End(), start)
	}
}

// replicate sends the leader's state and at most some pieces of its log.
func (g *group) replicate(pieces int) {
	if g.follower.End() < g.leader.log.Base() {
		g.seed()
	}
	l, f := g.leader.Spool, g.follower.Spool
	commitAll(g.t, l) // retention may have ended a segment
	if extra := f.ExtraTombstones(l.Tombstones(), l.log.Base()); len(extra) > 0 {
		g.t.Fatalf("the follower has deleted %v", extra)
	}
	must(g.t, errors.Join(f.ApplyTombstones(l.Tombstones()), f.RetainAs(l.Retained())))
	for ; pieces > 0 && f.End() < l.End(); pieces-- {
		data, _, err := l.ReadRaw(nil, f.End(), g.rng.IntN(8000))
		must(g.t, err)
		if _, err = f.AppendRaw(f.End(), data); errors.Is(err, ErrFull) {
			commitAll(g.t, f)
			runBackground(g.t, f)
		} else {
			must(g.t, err)
		}
	}
	if g.rng.IntN(3) > 0 {
		commitAll(g.t, f)
	}
}

// catchUp makes the follower flush the whole log. It may not have committed it.
func (g *group) catchUp() {
	g.replicate(1000)
	if flushed, err := g.follower.FlushLocal(g.t.Context()); err != nil || flushed != g.leader.End() {
		g.t.Fatalf("the follower has flushed %d of %d: %v", flushed, g.leader.End(), errors.Join(err, g.follower.Writable()))
	}
}

// promotable returns what a power cut leaves of the follower, with the leader's cursor files.
func (g *group) promotable() string {
	dir := g.crashed(g.follower)
	for _, name := range positions.Files() {
		must(g.t, os.RemoveAll(filepath.Join(dir, name)))
		if data, err := os.ReadFile(filepath.Join(g.leader.o.Dir, name)); !errors.Is(err, fs.ErrNotExist) {
			must(g.t, errors.Join(err, os.WriteFile(filepath.Join(dir, name), data, 0o600)))
		}
	}
	return dir
}

// failOver promotes the follower after the leader has continued without it, and makes the old leader follow.
func (g *group) failOver() {
	g.catchUp()
	promoted, end, bodies := g.promotable(), g.follower.End(), maps.Clone(g.bodies)
	for range g.rng.IntN(5) {
		g.stepLeader()
	}
	demoted := g.crashed(g.leader)
	must(g.t, errors.Join(g.leader.Close(), g.follower.Close()))
	g.leader, g.bodies = g.open(promoted, Leader, Open), bodies
	for range g.rng.IntN(3) {
		g.stepLeader()
	}
	var err error
	g.follower, err = g.tryOpen(demoted, Follower, func(o Options) (*Spool, error) {
		return OpenRewound(o, end, g.leader.Tombstones(), g.leader.log.Base())
	})
	if g.pruned = true; errors.Is(err, ErrNeedsSeed) {
		g.follower = g.open(demoted, Follower, Open)
		g.seed()
	} else {
		must(g.t, err)
	}
}

func (g *group) compare() {
	t, leader := g.t, g.leader.Spool
	runBackground(t, leader)
	must(t, leader.queues.Cursors().Save())
	g.catchUp()
	early := g.promotable() // before the follower has followed the leader's retention
	commitAll(t, g.follower.Spool)
	runBackground(t, g.follower.Spool)
	g.pruned = g.pruned && slices.ContainsFunc(groupQueues, func(n queueName) bool {
		return g.follower.Queue(n.topic, n.id).Min() > leader.Queue(n.topic, n.id).Min()
	})
	g.check("leader", leader, leader, true)
	g.check("follower", g.follower.Spool, leader, true)

	o := g.o
	o.FS = testfs.New()
	openLeader := func(dir string) *Spool {
		o.Dir = dir
		s := openRole(t, o, Leader)
		for _, n := range groupQueues {
			if next := s.Queue(n.topic, n.id).Tail().Next; next != int64(len(g.bodies[n])) {
				t.Errorf("%v continues at %d, want %d", n, next, len(g.bodies[n]))
			}
		}
		commitAll(t, s)
		return s
	}
	restarted := openLeader(g.crashed(g.leader))
	for i, s := range []*Spool{openLeader(early), openLeader(g.promotable())} {
		// A start shows all that the files have. A follower rewrites its own only when it needs their space.
		sameFiles := slices.Equal(s.log.Retained().Files(), restarted.log.Retained().Files())
		g.check(fmt.Sprint("promoted follower ", i), s, restarted, i == 1 && sameFiles)
		if !g.pruned && !slices.Equal(s.Cursors(), leader.Cursors()) || !s.Crashed() {
			t.Errorf("promoted follower %d has cursors %v, want %v; crashed: %v", i, s.Cursors(), leader.Cursors(), s.Crashed())
		}
		must(t, s.Close())
	}
	must(t, restarted.Close())
}

// check compares a spool's queues with the model, and their minimums with those of reference.
func (g *group) check(who string, s, reference *Spool, sameMin bool) {
	for _, n := range groupQueues {
		q, ref, want := s.Queue(n.topic, n.id), reference.Queue(n.topic, n.id), g.bodies[n]
		first, wantFirst, exact := q.Min(), ref.Min(), sameMin
		if len(g.leader.Queue(n.topic, n.id).Cursors()) == 0 && len(s.log.Retained().Files())+len(reference.log.Retained().Files()) > 0 {
			// A start shows whatever retained records such a queue happens to have, in case its cursor was lost.
			var err error
			wantFirst, err = reference.queues.FirstAtOrAfter(ref, ref.Min(), reference.log.CompleteFrom())
			must(g.t, err)
			exact = false
		}
		if q.Max() != int64(len(want)) || !g.pruned && (first > wantFirst || exact && first != wantFirst) {
			g.t.Errorf("%s has [%d, %d) of %v, want [%d, %d)", who, first, q.Max(), n, wantFirst, len(want))
			continue
		}
		if got := bodies(g.t, s, q); !slices.Equal(got, want[first:]) {
			g.t.Errorf("%s reads %d messages of %v, want %d from %d on", who, len(got), n, len(want[first:]), first)
		}
	}
	if losses := s.Losses(); len(losses) > 0 {
		g.t.Errorf("%s has losses: %+v", who, losses)
	}
}
