package deadletters

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
	"github.com/sluicemq/sluice/upstream/forward"
)

func faulty(t *testing.T) (*faultfs.FS, *rig) {
	root := t.TempDir()
	fsys, err := faultfs.New(root)
	if err != nil {
		t.Fatal(err)
	}
	fsys.SetFree(1 << 20)
	return fsys, newRig(t, fsys, root, Settings{})
}

func TestPowerCutAtEveryStepLosesAndDoublesNothing(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		type cut struct {
			dir string
			world
		}
		var cuts []cut
		fsys, r := faulty(t)
		images := t.TempDir()
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Read {
				r.lock.Lock()
				defer r.lock.Unlock()
				c := cut{filepath.Join(images, fmt.Sprint(op.N)), world{landed: slices.Clone(r.landed), next: r.next, cursor: r.cursor}}
				if cuts = append(cuts, c); fsys.Crash(rand.New(rand.NewPCG(1, uint64(op.N))), c.dir) != nil {
					t.Error("no image of a power cut")
				}
			}
			return nil
		})
		// A lane goes on from its cursor, which passes what the store has confirmed.
		work := func(r *rig) {
			if r.cursor == 0 {
				r.park("a0")
				r.cursor++
			}
			for ; r.cursor < 4; r.cursor++ {
				r.wantHold(true, fmt.Sprint("a", r.cursor))
			}
			for _, r.refused = range [][]string{{"a2"}, nil} {
				r.must(r.Replay(Selection{}))
				r.settle()
			}
			r.want("", "a0 a1 a2 a3")
		}
		if work(r); len(cuts) < 40 {
			t.Fatalf("only %d steps", len(cuts))
		}
		for _, c := range cuts {
			after := newRig(t, cramped{segment.OS()}, c.dir, Settings{})
			after.world = c.world
			work(after)
		}
	})
}

func TestParkingAndDroppingWorkOnAFullDisk(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		fsys, r := faulty(t)
		fsys.SetFree(1 << 30)
		r.settle()
		reserve, exhausted := filepath.Join(r.o.Dir, reserveFile), false
		if _, err := os.Stat(reserve); err != nil {
			t.Fatal(err)
		}
		fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if _, err := os.Stat(reserve); op.Kind == faultfs.Write && (err == nil || exhausted) {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		r.park("a0")
		exhausted = true
		m, key := order("b1")
		if err := r.Park(t.Context(), "core", m, key, &forward.RejectedError{Reason: "no"}); !segment.NoSpace(err) {
			t.Errorf("without any room: %v", err)
		}
		r.restart()
		r.want("0:refused", "")
		r.must(r.Drop(t.Context(), Selection{}))
		r.want("", "")
	})
}
