package pack

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestBlocksFollowOneAnother(t *testing.T) {
	block, in := -1, int64(0)
	for i := range int64(4 * chunkUnits) {
		b, at := locate(i)
		if b == block && at == in+1 {
			in++
			continue
		}
		if b != block+1 || at != 0 || block >= 0 && in != unitsOf(classOf(block))-1 {
			t.Fatalf("unit %d is number %d of block %d, the one before was %d of %d", i, at, b, in, block)
		}
		block, in = b, 0
	}
}

// A model is what the queues hold, as plain data.
type model map[string]*modelQueue

type modelQueue struct {
	min, max int64
	units    map[int64]uint64
}

func (m model) clone() model {
	c := model{}
	for name, q := range m {
		c[name] = &modelQueue{q.min, q.max, maps.Clone(q.units)}
	}
	return c
}

func unitOf(v uint64) []byte {
	return append(binary.BigEndian.AppendUint64(nil, v), make([]byte, UnitLen-8)...)
}

// compare says what is not as in the model.
func (m model) compare(queues []*Queue, read func(q *Queue, at int64, buf []byte) (int, error)) error {
	missing := map[string]bool{}
	for name, q := range m {
		missing[name] = q.max > 0 // one that never had a unit may be forgotten
	}
	for _, q := range queues {
		name := fmt.Sprintf("%s/%d", q.Topic, q.ID)
		missing[name] = false
		want := m[name]
		if want == nil {
			want = &modelQueue{}
		}
		if q.Min() != want.min || q.Max() != want.max {
			return fmt.Errorf("%s/%d is [%d, %d), want [%d, %d)", q.Topic, q.ID, q.Min(), q.Max(), want.min, want.max)
		}
		buf := make([]byte, 100*UnitLen)
		for at := q.Min(); at < q.Max(); {
			n, err := read(q, at, buf)
			if err != nil || n == 0 {
				return fmt.Errorf("%s/%d unit %d: %d units, %w", q.Topic, q.ID, at, n, err)
			}
			for i := range n {
				if got := binary.BigEndian.Uint64(buf[i*UnitLen:]); at < q.Max() && got != want.units[at] {
					return fmt.Errorf("%s/%d unit %d is %x, want %x", q.Topic, q.ID, at, got, want.units[at])
				}
				at++
			}
		}
	}
	for name, is := range missing {
		if is {
			return fmt.Errorf("%s is missing", name)
		}
	}
	return nil
}

// A run does random things to a store and to a model of it.
type run struct {
	rng       *rand.Rand
	fs        segment.FS
	dir       string
	s         *Store
	now       model
	sequence  int64
	committed int64 // checkpoint that counts
	then      model // what was then
	written   uint64
	held      struct {
		s      *Store // that they are of
		queues map[int32]*Queue
	}
}

// queue returns the queue with a number, made if need be.
func (r *run) queue(id int32) *Queue {
	if r.held.s != r.s {
		r.held.s, r.held.queues = r.s, map[int32]*Queue{}
		for _, q := range r.s.Queues() {
			r.held.queues[q.ID] = q
		}
	}
	if r.held.queues[id] == nil {
		r.held.queues[id] = r.s.New("topic", id)
		r.now[fmt.Sprintf("topic/%d", id)] = &modelQueue{units: map[int64]uint64{}}
	}
	return r.held.queues[id]
}

func (r *run) step() error {
	q := r.queue(int32(r.rng.IntN(6)))
	m := r.now[fmt.Sprintf("%s/%d", q.Topic, q.ID)]
	switch op := r.rng.IntN(100); {
	case op < 60:
		var units []byte
		at := m.max
		for range 1 + r.rng.IntN(1+r.rng.IntN(1500)) {
			r.written++
			units = append(units, unitOf(r.written)...)
		}
		if err := r.s.Write(q, at, units); err != nil {
			return err
		}
		for i := range int64(len(units) / UnitLen) {
			m.units[at+i] = binary.BigEndian.Uint64(units[i*UnitLen:])
		}
		m.max = at + int64(len(units)/UnitLen)
	case op < 75:
		m.min += r.rng.Int64N(m.max - m.min + 1)
		r.s.Advance(q, m.min)
	case op < 78:
		at := max(r.rng.Int64N(1000)-500, 0)
		r.s.Restart(q, at)
		*m = modelQueue{at, at, map[int64]uint64{}}
	case op < 81 && m.max > m.min:
		// Only recovery does that, and it saves a checkpoint before anything is written.
		m.max = m.min + r.rng.Int64N(m.max-m.min)
		r.s.Cut(q, m.max)
		for cut := r.sequence; r.committed <= cut; {
			_ = r.checkpoint()
		}
	default:
		return r.checkpoint()
	}
	return nil
}

func (r *run) checkpoint() error {
	r.sequence++
	n, err := r.s.Snapshot(r.sequence)
	if err != nil {
		return err
	}
	then := r.now.clone()
	if err := r.s.Save(n); err != nil || r.rng.IntN(5) == 0 { // the store's own file may fail, too
		r.s.Unsaved(n)
		return err
	}
	r.committed, r.then = r.sequence, then
	r.s.Saved(n)
	return nil
}

func newRun(t *testing.T, seed uint64, fsys segment.FS, dir string) *run {
	t.Helper()
	s, err := Open(fsys, dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	return &run{rng: rand.New(rand.NewPCG(seed, 1)), fs: fsys, dir: dir, s: s, now: model{}, then: model{}}
}

// Random changes, checkpoints and restarts leave what a map has.
func TestModel(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(6) {
		r := newRun(t, seed, testfs.New(), t.TempDir())
		for i := range 600 {
			if err := r.step(); err != nil {
				t.Fatal(err)
			}
			if i%50 > 0 || r.committed == 0 {
				continue
			}
			if err := r.now.compare(r.s.Queues(), r.s.Read); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, i, err)
			}
			if err := r.s.Close(); err != nil {
				t.Fatal(err)
			}
			reader, err := OpenReader(r.dir, r.committed)
			if err != nil {
				t.Fatal(err)
			}
			if err := r.then.compare(reader.Queues(), reader.Read); err != nil {
				t.Fatalf("seed %d, read only after step %d: %v", seed, i, err)
			}
			reader.Close()
			if r.s, err = Open(r.fs, r.dir, r.committed); err != nil {
				t.Fatal(err)
			}
			r.now = r.then.clone()
		}
		r.s.Close()
	}
}

// Before whatever call the power is cut: the queues are as the last checkpoint says.
func TestPowerCut(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(4) {
		dir := filepath.Join(t.TempDir(), "live")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		ffs, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		r := newRun(t, seed, ffs, filepath.Join(dir, "queues"))
		cuts, cutting := 0, rand.New(rand.NewPCG(seed, 2))
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Read || r.committed == 0 || op.Kind == faultfs.Write && cutting.IntN(20) > 0 {
				return nil
			}
			cuts++
			left := filepath.Join(t.TempDir(), "cut")
			if err := ffs.Crash(cutting, left); err != nil {
				t.Fatal(err)
			}
			s, err := Open(testfs.New(), filepath.Join(left, "queues"), r.committed)
			if err == nil {
				err = errors.Join(r.then.compare(s.Queues(), s.Read), s.Close())
			}
			if err != nil {
				t.Fatalf("seed %d, cut before %s of %s: %v", seed, op.Kind, filepath.Base(op.Name), err)
			}
			os.RemoveAll(left)
			return nil
		})
		for range 250 {
			if err := r.step(); err != nil {
				t.Fatal(err)
			}
		}
		ffs.SetHook(nil)
		r.s.Close()
		t.Logf("%d cuts", cuts)
	}
}

// Calls that fail lose nothing: what a later checkpoint says is true.
func TestFailingCalls(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(12) {
		dir := filepath.Join(t.TempDir(), "live")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		ffs, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		r := newRun(t, seed, ffs, filepath.Join(dir, "queues"))
		failing := rand.New(rand.NewPCG(seed, 3))
		broken := errors.New("broken")
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Read || op.Kind == faultfs.Write && filepath.Base(op.Name) == unitsFile || failing.IntN(4) > 0 {
				return nil
			}
			return &faultfs.Fault{Err: broken, Written: op.Len / 2}
		})
		failed := 0
		for range 300 {
			if err := r.step(); errors.Is(err, broken) {
				failed++
			} else if err != nil {
				t.Fatal(err)
			}
		}
		ffs.SetHook(nil)
		if failed < 10 || r.committed == 0 {
			t.Fatalf("%d calls failed, checkpoint %d", failed, r.committed)
		}
		left := filepath.Join(t.TempDir(), "cut")
		if err := ffs.Crash(failing, left); err != nil {
			t.Fatal(err)
		}
		s, err := Open(testfs.New(), filepath.Join(left, "queues"), r.committed)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if err := r.then.compare(s.Queues(), s.Read); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		s.Close()
		r.s.Close()
	}
}

// A catalog whose checksum is right and whose queue has no block for its first message is
// damaged: a reader would look for one offset by offset.
func TestQueueWithoutItsFirstBlock(t *testing.T) {
	q := &Queue{Topic: "t", max: 1 << 40, blocks: []place{0}}
	q.first, _ = locate(q.max - 1)
	frame, _ := appendFrame(magic(), 0, 1, q.appendEntry(nil, true))
	if _, err := read(frame, 1); !errors.Is(err, ErrDamaged) {
		t.Errorf("read: %v", err)
	}
}

// A new catalog has nothing of queues that were emptied for good.
func TestDeletedQueuesAreForgotten(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(segment.OS(), dir, 0)
	if err != nil {
		t.Fatal(err)
	}
	checkpoint := func(sequence int64) {
		n, err := s.Snapshot(sequence)
		if err == nil {
			err = s.Save(n)
		}
		if err != nil {
			t.Fatal(err)
		}
		s.Saved(n)
	}
	queues := make([]*Queue, 50)
	for i := range queues {
		queues[i] = s.New("deleted", int32(i))
		if err := s.Write(queues[i], 0, unitOf(1)); err != nil {
			t.Fatal(err)
		}
	}
	checkpoint(1)
	for _, q := range queues {
		s.Restart(q, 0)
	}
	checkpoint(2)
	s.catalog.doubt = true
	checkpoint(3)
	if err := s.Write(queues[7], 0, unitOf(2)); err != nil { // made again
		t.Fatal(err)
	}
	checkpoint(4)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(segment.OS(), dir, 4); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if len(s.queues) != 1 || s.queues[0].ID != 7 || s.queues[0].Max() != 1 {
		t.Errorf("%d queues are left", len(s.queues))
	}
}
