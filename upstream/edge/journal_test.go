package edge

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func savePosition(e *Edge, position string) {
	setPosition(e, 0, position)
	e.table.SavePositions()
}

func savedPosition(t *testing.T, dir string) string {
	t.Helper()
	return savedNotes(t, dir)[keyOf(0)].Offsets
}

// longPosition returns positions of which a dozen fill a journal.
func longPosition(n int) string { return fmt.Sprint(n, strings.Repeat("p", 23_000)) }

func TestPositionCostsOneSyncAndLeavesFileSizesAlone(t *testing.T) {
	for _, topics := range []int{1, 80, 800} {
		e, disk := openEdge(t, t.TempDir())
		keepSent(e, 0, topics, 1)
		journal, err := os.Stat(e.o.Dir + "/edge.json.journal")
		fixture.Must(t, err)
		const saves = 50
		syncs := 0
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync {
				syncs++
			} else if op.Kind != faultfs.Write || op.Len > 512 || op.Off+int64(op.Len) > journal.Size() {
				t.Errorf("%d topics: %+v", topics, op)
			}
			return nil
		})
		for n := range saves {
			savePosition(e, fmt.Sprint(n+1))
		}
		if got := savedPosition(t, e.o.Dir); syncs != saves || got != fmt.Sprint(saves) {
			t.Errorf("%d topics: %d syncs, and the position %q", topics, syncs, got)
		}
	}
}

func TestPowerCutKeepsThePositionsOfASmallState(t *testing.T) {
	fixture.Slow(t)
	e, disk := openEdge(t, t.TempDir())
	keepSent(e, 0, 1, 1)
	rng := rand.New(rand.NewPCG(1, 2))
	var before, after string
	cut := func(op faultfs.Op) *faultfs.Fault {
		to := t.TempDir() + "/cut"
		fixture.Must(t, disk.Crash(rng, to))
		if got := savedPosition(t, to); got != before && got != after {
			t.Fatalf("a cut before %+v leaves %.5q, want %.5q or %.5q", op, got, before, after)
		}
		return nil
	}
	disk.SetHook(cut)
	for n := range 16 {
		if n == 14 { // a start after a crash removes the journals, and the next save begins one
			var err error
			e, err = Open(e.o)
			fixture.Must(t, err)
		}
		after = longPosition(n)
		savePosition(e, after)
		before = after
		cut(faultfs.Op{})
	}
}

func TestPositionIsSavedAfterTheDiskHasFailedDuringAFold(t *testing.T) {
	fixture.Slow(t)
	for passed, failed := 0, true; failed; passed++ {
		e, disk := openEdge(t, t.TempDir())
		from := disk.Ops() + passed
		failed = false
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.N < from {
				return nil
			}
			failed = true
			return &faultfs.Fault{Err: syscall.EIO}
		})
		keepSent(e, 0, 1, 1) // the first line of a journal is folded at once
		disk.SetHook(nil)
		savePosition(e, "next")
		if got := savedPosition(t, e.o.Dir); got != "next" {
			t.Errorf("after a failure from call %d on, the position is %q", passed, got)
		}
	}
}

func TestDeletedJournalIsReplaced(t *testing.T) {
	for name, next := range map[string]func(*Edge){"save": func(e *Edge) { keepSent(e, 1, 1, 1) }, "stop": (*Edge).Close} {
		e, disk := openEdge(t, t.TempDir())
		keepSent(e, 0, 1, 1)
		savePosition(e, "kept")
		fixture.Must(t, disk.Remove(e.o.Dir+"/edge.json.journal"))
		next(e)
		if got := savedPosition(t, e.o.Dir); got != "kept" {
			t.Errorf("after a %s, the position is %q", name, got)
		}
	}
}

func TestStateThatHasOutgrownItsSnapshotsIsSavedOnAFullDisk(t *testing.T) {
	e, disk := openEdge(t, t.TempDir())
	keepSent(e, 0, 1, 1)
	dir := t.TempDir()
	sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 256 << 10})
	fixture.Must(t, err, os.WriteFile(dir+"/ballast", nil, 0o600))
	defer func() { fixture.Must(t, sp.Close()) }() // it does not run, because retention would restore the ballast
	e.o.Spool = sp
	hasBallast := func() bool {
		_, err := os.Stat(dir + "/ballast")
		return err == nil
	}
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if info, err := os.Stat(op.Name); err == nil && op.Kind == faultfs.Write && op.Off+int64(op.Len) > info.Size() && hasBallast() {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	for n := range 15 {
		savePosition(e, longPosition(n))
		if got := savedPosition(t, e.o.Dir); got != longPosition(n) {
			t.Fatalf("save %d left %.5q: %v", n, got, e.table.Saver.Err())
		}
	}
	if !e.file.TakesWhole() {
		t.Error("a journal takes the space of the ballast")
	}
}
