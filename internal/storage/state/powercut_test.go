package state

import (
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// cutAtEachCall runs work, and calls check with what a power cut before each of its calls, and after the last, leaves.
func cutAtEachCall(t *testing.T, root string, work func(*faultfs.FS), check func(survivor string)) {
	fsys, err := faultfs.New(root)
	must(t, err)
	rng := rand.New(rand.NewPCG(1, 2))
	cut := func() {
		survivor := filepath.Join(t.TempDir(), "survivor")
		must(t, fsys.Crash(rng, survivor))
		check(survivor)
	}
	fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind != faultfs.Read {
			cut()
		}
		return nil
	})
	work(fsys)
	fsys.SetHook(nil)
	cut()
}

// All files share this code, so one of each policy stands for the others.
func TestPowerCutLosesNothingAndReportsNothing(t *testing.T) {
	fixture.Slow(t)
	for _, name := range []string{"config/topics.json", "config/access.json", "kvConfig.json", "config/edges.json"} {
		for _, small := range []int{snapshotsOnly, withJournal} {
			root, saved, removing := t.TempDir(), 0, false
			if name != "config/topics.json" {
				saved = 1
				writeUnsealed(t, filepath.Join(root, name), saved)
			}
			cutAtEachCall(t, root, func(fsys *faultfs.FS) {
				for range 2 { // the second run follows a killed process
					c, err := openCounter(openStore(t, fsys, root), name, small)
					must(t, err)
					for range 7 {
						must(t, c.add())
						saved = c.N
					}
					if removing = saved > 8 && small == snapshotsOnly; removing {
						must(t, c.file.File().Remove())
					}
				}
			}, func(survivor string) {
				s := openStore(t, quickFS, survivor)
				c, err := openCounter(s, name, small)
				must(t, err)
				if subjects(s) != "" || !removing && c.N != saved && c.N != saved+1 {
					t.Fatalf("%s, snapshots up to %d bytes: found %d after %d was saved, with %v", name, small, c.N, saved, s.Problems())
				}
				s.Close()
			})
		}
	}
}

func TestPowerCutDuringRecoveryForgetsNoLoss(t *testing.T) {
	fixture.Slow(t)
	for _, name := range []string{"config/topics.json", "config/access.json"} {
		for kind, damage := range damages {
			root, earlier := populate(t, name, snapshotsOnly, 5)
			must(t, damage(filepath.Join(root, name), filepath.Join(earlier, name)))
			cutAtEachCall(t, root, func(fsys *faultfs.FS) {
				_, err := openCounter(openStore(t, fsys, root), name, snapshotsOnly)
				must(t, err)
			}, func(survivor string) {
				t.Run(kind, func(t *testing.T) { wantReportedOrWhole(t, survivor, name, snapshotsOnly, 5) })
			})
		}
	}
}

func TestFailedCallLosesNothingAndReportsNothing(t *testing.T) {
	fixture.Slow(t)
	const name = "config/topics.json"
	for _, small := range []int{snapshotsOnly, withJournal} {
		for failing, reached := 0, true; reached; failing++ {
			root := t.TempDir()
			fsys, err := faultfs.New(root)
			must(t, err)
			c, err := openCounter(openStore(t, fsys, root), name, small)
			must(t, err)
			first := fsys.Ops()
			fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
				if op.N == first+failing {
					return &faultfs.Fault{Err: syscall.EIO}
				}
				return nil
			})
			for c.N < 9 {
				_ = c.add() // a failed change is repeated
			}
			reached = fsys.Ops() > first+failing
			fsys.SetHook(nil)
			survivor := filepath.Join(t.TempDir(), "survivor")
			must(t, fsys.Crash(rand.New(rand.NewPCG(uint64(failing), 3)), survivor))
			s := openStore(t, quickFS, survivor)
			if c, err = openCounter(s, name, small); err != nil || c.N != 9 || subjects(s) != "" {
				t.Fatalf("snapshots up to %d bytes, call %d failed: found %d, with %v: %v", small, failing, c.N, s.Problems(), err)
			}
		}
	}
}
