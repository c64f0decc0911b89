package mirror

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// powerCut calls check with a directory that has one outcome of a power cut at this moment.
func powerCut(t *testing.T, fsys *faultfs.FS, rng *rand.Rand, check func(dir string)) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "cut")
	must(t, fsys.Crash(rng, dir))
	check(dir)
	must(t, os.RemoveAll(dir))
}

func beforeEveryCall(fsys *faultfs.FS, do func()) {
	fsys.SetHook(func(o faultfs.Op) *faultfs.Fault {
		if o.Kind != faultfs.Read {
			do()
		}
		return nil
	})
}

// snapshotCase returns a slave's files before and after the snapshot of a master.
func snapshotCase(t *testing.T) (master *Source, before, after files) {
	before = files{
		"edge.json": "old edge", "cursors.at": "same", "config/topics.json": "old topics", "config/topics.json.journal": "stale",
		"timer/1-2": "index", "config/tailPositions.json": "local",
	}
	after = files{"edge.json": "new edge", "cursors.at": "same", "config/topics.json": "old", "lanes/upstreams.json": "new"}
	master = newMaster(t, after)
	after["config/tailPositions.json"] = "local"
	return master, before, after
}

func TestPowerCutLeavesTheOldOrTheNewSnapshot(t *testing.T) {
	fixture.Slow(t)
	master, before, after := snapshotCase(t)
	dir := newDir(t, before)
	fsys, rng := newFaultFS(t, dir), rand.New(rand.NewPCG(1, 2))
	outcomes := map[bool]int{}
	recovered := func(fsys segment.FS, dir string) (isNew bool) {
		must(t, Recover(fsys, dir))
		got := allFiles(t, dir)
		if isNew = maps.Equal(got, after); !isNew {
			wantFiles(t, "the recovered slave", got, before)
		}
		return isNew
	}
	beforeEveryCall(fsys, func() {
		for range 3 {
			powerCut(t, fsys, rng, func(dir string) { outcomes[recovered(fastFS(), dir)]++ })
		}
		powerCut(t, fsys, rng, func(dir string) { // and again during the recovery
			again := newFaultFS(t, dir)
			beforeEveryCall(again, func() { powerCut(t, again, rng, func(dir string) { recovered(fastFS(), dir) }) })
			recovered(again, dir)
		})
	})
	attach(t, master, fsys, dir).drain()
	fsys.SetHook(nil)
	if outcomes[false] == 0 || outcomes[true] == 0 {
		t.Errorf("%d cuts left the old files and %d the new ones; want both", outcomes[false], outcomes[true])
	}
	for range 10 {
		powerCut(t, fsys, rng, func(dir string) {
			if !recovered(fastFS(), dir) {
				t.Fatal("an applied snapshot was lost")
			}
		})
	}
}

func TestFailedCallLeavesTheOldOrTheNewSnapshot(t *testing.T) {
	master, before, after := snapshotCase(t)
	feed := master.Attach(func() {})
	defer feed.Close()
	chunk, _, err := feed.Next()
	must(t, err)
	for call := 0; ; call++ {
		dir := newDir(t, before)
		fsys := newFaultFS(t, dir)
		fsys.SetHook(func(o faultfs.Op) *faultfs.Fault {
			if o.N == call {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		target := NewTarget(fsys, dir, nil)
		err := target.Apply(chunk.Data)
		calls := fsys.Ops()
		fsys.SetHook(nil)
		must(t, errors.Join(target.Close(), Recover(fsys, dir)))
		if got := allFiles(t, dir); err == nil || !maps.Equal(got, before) {
			wantFiles(t, fmt.Sprintf("after a failure of call %d (%v), the slave", call, err), got, after)
		}
		if call >= calls {
			return
		}
	}
}

// A snapshot keeps a file that an earlier stream has written. That stream may have ended before its syncs.
func TestSnapshotMakesUnchangedFilesDurable(t *testing.T) {
	s, dir := newMaster(t, nil), t.TempDir()
	fsys, rng := newFaultFS(t, dir), rand.New(rand.NewPCG(1, 2))
	first := attach(t, s, fsys, dir)
	first.drain()
	writeAt(t, createFile(t, s, "transaction/redo"), pattern(1, 9000), 0)
	first.drain()
	must(t, first.target.Close())
	attach(t, s, fsys, dir).drain()
	for range 20 {
		powerCut(t, fsys, rng, func(dir string) {
			must(t, Recover(fastFS(), dir))
			wantFiles(t, "the slave", stateOf(t, dir), stateOf(t, s.store.dir))
		})
	}
}

// The master counts in a state file, a journal, dead letters and a cursor file, in that order. After a power cut
// of the slave at any call, each count is the last confirmed one or the next, and none is ahead of an earlier file's.
func TestPowerCutKeepsConfirmedChangesInOrder(t *testing.T) {
	fixture.Slow(t)
	s, dir := newMaster(t, nil), t.TempDir()
	fsys, rng := newFaultFS(t, dir), rand.New(rand.NewPCG(3, 4))
	sl := attach(t, s, fsys, dir)
	sl.drain()
	s.Gate(noLog, func(uint64) error { sl.drain(); return nil })
	edge, cursors, journal := stateFile(s, "edge.json"), stateFile(s, "cursors.json"), createFile(t, s, "config/topics.json.journal")
	must(t, s.SyncDir(s.store.path("config")))

	var confirmed [3]int
	check := func() {
		for range 3 {
			powerCut(t, fsys, rng, func(dir string) {
				must(t, Recover(fastFS(), dir))
				got := countsIn(t, dir)
				for i, want := range confirmed {
					if got[i] < want || got[i] > want+1 || got[i+1] > got[i] {
						t.Fatalf("the slave has the counts %v, and has confirmed %v", got, confirmed)
					}
				}
			})
		}
	}
	beforeEveryCall(fsys, check)
	for n := 1; n <= 4; n++ {
		text := []byte(strconv.Itoa(n))
		line := segment.AppendLine(nil, text)
		for i, save := range []func(){
			func() { must(t, edge.Save(line)) },
			func() {
				writeAt(t, journal, line, int64((n-1)*len(line)))
				must(t, journal.Sync())
			},
			func() {
				letter := createFile(t, s, "dead-letters/letter.tmp")
				writeAt(t, letter, line, 0)
				must(t, letter.Sync())
				must(t, s.Rename(s.store.path("dead-letters/letter.tmp"), s.store.path(fmt.Sprintf("dead-letters/%d.new", n))))
				must(t, s.SyncDir(s.store.path("dead-letters")))
			},
		} {
			save()
			confirmed[i] = n
			check()
		}
		must(t, cursors.Save(line))
	}
	sl.wantCopy()
	fsys.SetHook(nil)
}

// countsIn reads the counts of TestPowerCutKeepsConfirmedChangesInOrder as the files' owners would.
func countsIn(t *testing.T, dir string) (counts [4]int) {
	t.Helper()
	parse := func(data []byte) (int, error) {
		lines, _ := segment.DecodeLines(data)
		if len(lines) == 0 {
			return 0, errors.New("no valid line")
		}
		return strconv.Atoi(string(lines[len(lines)-1]))
	}
	for i, name := range map[int]string{0: "edge.json", 3: "cursors.json"} {
		_, _, err := segment.NewStateFile(segment.OS(), filepath.Join(dir, name)).Load(func(data []byte) (err error) {
			counts[i], err = parse(data)
			return err
		})
		must(t, err)
	}
	for name, text := range stateOf(t, dir) {
		n, err := parse([]byte(text))
		switch {
		case strings.HasSuffix(name, ".journal"):
			counts[1] = n // 0 if the only line is torn
		case strings.HasSuffix(name, ".new"):
			must(t, err)
			counts[2]++
		}
	}
	return counts
}
