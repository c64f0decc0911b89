package pack

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// write appends n units to a queue and its model.
func (r *run) write(id int32, m *modelQueue, n int64) error {
	at, units := m.max, make([]byte, n*UnitLen)
	for i := range n {
		r.written++
		binary.BigEndian.PutUint64(units[i*UnitLen:], r.written)
		m.units[at+i] = r.written
	}
	m.max += n
	return r.s.Write(r.queue(id), at, units)
}

// Freed chunks become holes and are used again, next to chunks that stay in use. Shrink then closes the holes.
func TestPowerCutWhilePunchingHoles(t *testing.T) {
	fixture.Slow(t)
	dir := t.TempDir()
	disk, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	r := newRun(t, 1, disk, filepath.Join(dir, "queues"))
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	commit := func() {
		for before := r.committed; r.committed == before; {
			must(r.checkpoint())
		}
	}
	freed, _ := r.queue(0), r.queue(1)
	for range 3 {
		must(r.write(0, r.now["topic/0"], 4*chunkUnits), r.write(1, r.now["topic/1"], chunkUnits/2))
	}
	commit()
	holes, rng := 0, rand.New(rand.NewPCG(1, 2))
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.PunchHole {
			holes++
		} else if op.Kind == faultfs.Read || op.Kind == faultfs.Write && rng.IntN(3) > 0 {
			return nil
		}
		cut := filepath.Join(t.TempDir(), "cut")
		must(disk.Crash(rng, cut))
		s, err := Open(testfs.New(), filepath.Join(cut, "queues"), r.committed)
		must(err)
		must(r.then.compare(s.Queues(), s.Read), s.Close(), os.RemoveAll(cut))
		return nil
	})
	m := r.now["topic/0"]
	m.min = m.max
	clear(m.units)
	r.s.Advance(freed, m.min)
	commit()
	punched := len(r.s.space.hollow)
	must(r.write(1, r.now["topic/1"], (2*reserveChunks-2)*chunkUnits))
	commit()
	commit()
	if holes == 0 || len(r.s.space.hollow) >= punched {
		t.Errorf("%d holes were punched, and %d are left", holes, len(r.s.space.hollow))
	}
	m = r.now["topic/1"]
	for ; m.min < m.max-chunkUnits; m.min++ {
		delete(m.units, m.min)
	}
	r.s.Advance(r.queue(1), m.min)
	for moved := true; moved; {
		commit()
		moved, err = r.s.Shrink(0)
		must(err)
	}
	size, err := r.s.units.Size()
	must(err, r.now.compare(r.s.Queues(), r.s.Read), r.s.Close())
	if size > 3*chunkBytes {
		t.Errorf("the file has shrunk to %d chunks", size/chunkBytes)
	}
}
