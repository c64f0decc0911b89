package statefile_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// steps are changes enough to write a table of this size whole a few times.
const steps = 40

// ledger is a table that is changed row by row, and what it should have.
type ledger struct {
	file *statefile.File[table]
	rows map[string]map[int32]int64
}

// openLedger opens a table to which 60 bytes are large.
func openLedger(t *testing.T, fsys segment.FS, path string) *ledger {
	t.Helper()
	file := statefile.New(fsys, path, slog.New(slog.DiscardHandler), (*table).check)
	file.SetSmall(60)
	l := &ledger{file: file, rows: map[string]map[int32]int64{}}
	state, err := file.Load()
	switch {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		t.Fatalf("load: %v", err)
	default:
		for name, row := range state.Rows {
			if len(row) > 0 {
				l.rows[name] = row
			}
		}
	}
	return l
}

func (l *ledger) whole() *table { return &table{Rows: l.rows} }

// step makes one change: it sets a row, or removes one. A change that fails is
// undone; after is what the table would have with it.
func (l *ledger) step(n int) (before, after map[string]map[int32]int64, err error) {
	name, row := fmt.Sprintf("row-%d", n%31), map[int32]int64{0: int64(n)}
	if n%5 == 4 {
		row = nil
	}
	before, after = l.rows, maps.Clone(l.rows)
	after[name] = row
	if row == nil {
		delete(after, name)
	}
	l.rows = after
	if err = l.file.Save(&table{Rows: map[string]map[int32]int64{name: row}}, l.whole); err != nil {
		l.rows = before
	}
	return before, after, err
}

// A power cut before any call, however it treats what was not synced, leaves the
// state before or after the change under way; and the next process goes on.
func TestChangesSurvivePowerCutAtEveryCall(t *testing.T) {
	fixture.Slow(t)
	for at := 1; ; at++ {
		disk := newFakeFS()
		l := openLedger(t, disk, path)
		disk.crashAt = at
		var before, after map[string]map[int32]int64
		var err error
		n := 0
		for ; n < steps && err == nil; n++ {
			before, after, err = l.step(n)
		}
		for _, left := range disk.afterPowerCut() {
			next := openLedger(t, left, path)
			if !reflect.DeepEqual(next.rows, after) && (err == nil || !reflect.DeepEqual(next.rows, before)) {
				t.Fatalf("cut at call %d, change %d (%v): loaded %v, want %v or %v", at, n, err, next.rows, before, after)
			}
			for k := range 4 {
				if _, _, err := next.step(n + k); err != nil {
					t.Fatalf("cut at call %d, change after it: %v", at, err)
				}
			}
			if again := openLedger(t, left, path); !reflect.DeepEqual(again.rows, next.rows) {
				t.Fatalf("cut at call %d: %v became %v", at, next.rows, again.rows)
			}
		}
		if err == nil {
			if at < 4*steps {
				t.Errorf("only %d calls", at)
			}
			return
		}
	}
}

// The same with real files of which any sectors may have been written.
func TestChangesSurvivePowerCutOfSectors(t *testing.T) {
	fixture.Slow(t)
	root := t.TempDir()
	live := filepath.Join(root, "live")
	if err := os.Mkdir(live, 0o755); err != nil {
		t.Fatal(err)
	}
	disk, err := faultfs.New(live)
	if err != nil {
		t.Fatal(err)
	}
	l := openLedger(t, disk, filepath.Join(live, "table.json"))
	rng := rand.New(rand.NewPCG(1, 2))
	var cuts []string
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		cut := filepath.Join(root, fmt.Sprint(op.N))
		if err := disk.Crash(rng, cut); err != nil {
			t.Error(err)
		}
		cuts = append(cuts, cut)
		return nil
	})
	for n := range steps {
		cuts = cuts[:0]
		before, after, err := l.step(n)
		if err != nil {
			t.Fatal(err)
		}
		for _, cut := range cuts {
			got := openLedger(t, segment.OS(), filepath.Join(cut, "table.json")).rows
			if !reflect.DeepEqual(got, before) && !reflect.DeepEqual(got, after) {
				t.Errorf("change %d, %s: loaded %v, want %v or %v", n, filepath.Base(cut), got, before, after)
			}
		}
	}
}

// A call that fails undoes its change at most; those around it are all there.
func TestChangesGoOnAfterAFault(t *testing.T) {
	fixture.Slow(t)
	for at := 1; ; at++ {
		disk := newFakeFS()
		l := openLedger(t, disk, path)
		disk.faultAt = at
		for n := range steps {
			before, after, err := l.step(n)
			if err != nil && !errors.Is(err, errFault) {
				t.Fatalf("fault at call %d, change %d: %v", at, n, err)
			}
			if passed := disk.calls - at; passed < 0 || passed > 30 && n < steps-1 {
				continue
			}
			got := openLedger(t, disk.afterPowerCut()[0], path).rows
			if !reflect.DeepEqual(got, after) && (err == nil || !reflect.DeepEqual(got, before)) {
				t.Fatalf("fault at call %d, change %d (%v): loaded %v, want %v or %v", at, n, err, got, before, after)
			}
		}
		if disk.calls < at {
			return
		}
	}
}

// There are two ways to the newest state: without the file, its backup and the
// journals lead there.
func TestJournalLeadsOnFromTheBackup(t *testing.T) {
	disk := newFakeFS()
	l := openLedger(t, disk, path)
	tried := 0
	for n := range steps {
		if _, _, err := l.step(n); err != nil {
			t.Fatal(err)
		}
		if disk.names[path+".journal"] == nil {
			continue
		}
		tried++
		damaged := disk.afterPowerCut()[0]
		damaged.put(path, strings.Repeat("\x00", 64))
		next := openLedger(t, damaged, path)
		if !reflect.DeepEqual(next.rows, l.rows) {
			t.Fatalf("change %d: loaded %v, want %v", n, next.rows, l.rows)
		}
		if _, _, err := next.step(n + 1); err != nil {
			t.Fatal(err)
		}
		if again := openLedger(t, damaged, path); !reflect.DeepEqual(again.rows, next.rows) {
			t.Fatalf("change after the damage: %v became %v", next.rows, again.rows)
		}
	}
	if tried < steps/2 {
		t.Errorf("there was a journal after %d changes only", tried)
	}
}

// withJournal is a table whose last changes are in its journal alone.
func withJournal(t *testing.T) (*fakeFS, *ledger) {
	t.Helper()
	disk := newFakeFS()
	l := openLedger(t, disk, path)
	for n := 0; n < steps || strings.Count(string(disk.names[path+".journal"].data), "\n") < 3; n++ {
		if _, _, err := l.step(n); err != nil {
			t.Fatal(err)
		}
	}
	return disk, l
}

// A damaged line costs what it said, and no other.
func TestDamagedLineIsPassed(t *testing.T) {
	disk, l := withJournal(t)
	lines := strings.SplitAfter(string(disk.names[path+".journal"].data), "\n")
	name := strings.Split(lines[1], `"`)[3]
	lines[1] = strings.Replace(lines[1], "row", "raw", 1)
	disk.put(path+".journal", strings.Join(lines, ""))
	var log strings.Builder
	file := statefile.New(disk, path, slog.New(slog.NewTextHandler(&log, nil)), (*table).check)
	if _, _, err := file.LoadOrSetAside(time.Now()); err != nil || !file.Lost() || !strings.Contains(log.String(), "version (1)") {
		t.Errorf("load: %v, the log says %s", err, &log)
	}
	got, want := openLedger(t, disk, path).rows, maps.Clone(l.rows)
	delete(got, name)
	delete(want, name)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("loaded %v, want %v", got, want)
	}
}

// A journal says nothing about a file that another program has written, also when
// this one has not been stopped properly.
func TestJournalOfAnotherTextIsPassed(t *testing.T) {
	disk, _ := withJournal(t)
	disk.put(path, `{"rows":{"theirs":{0:1}}}`)
	l := openLedger(t, disk, path)
	if len(l.rows) != 1 || l.rows["theirs"] == nil {
		t.Fatalf("loaded %v", l.rows)
	}
	for n := range steps {
		if _, _, err := l.step(n); err != nil {
			t.Fatal(err)
		}
		if again := openLedger(t, disk, path); !reflect.DeepEqual(again.rows, l.rows) {
			t.Fatalf("change %d: %v became %v", n, l.rows, again.rows)
		}
	}
}

// After Settle the file alone has everything.
func TestSettle(t *testing.T) {
	disk, l := withJournal(t)
	if err := l.file.Settle(l.whole); err != nil {
		t.Fatal(err)
	}
	alone := newFakeFS()
	alone.put(path, string(disk.names[path].data))
	if got := openLedger(t, alone, path).rows; !reflect.DeepEqual(got, l.rows) {
		t.Errorf("the file has %v, want %v", got, l.rows)
	}
	calls := disk.calls
	if err := l.file.Settle(l.whole); err != nil || disk.calls != calls {
		t.Errorf("with nothing to do: %v, %d calls", err, disk.calls-calls)
	}
	if _, _, err := l.step(steps); err != nil {
		t.Fatal(err)
	}
	if got := openLedger(t, disk, path).rows; !reflect.DeepEqual(got, l.rows) {
		t.Errorf("a change after it: loaded %v, want %v", got, l.rows)
	}
}

// A table that shrinks leaves nothing beside its file and the versions before.
func TestSmallTableHasNoJournal(t *testing.T) {
	disk, l := withJournal(t)
	for name := range maps.Clone(l.rows) {
		l.rows = maps.Clone(l.rows)
		delete(l.rows, name)
		if err := l.file.Save(&table{Rows: map[string]map[int32]int64{name: nil}}, l.whole); err != nil {
			t.Fatal(err)
		}
	}
	for n := range 4 { // until it is written whole, and once more
		if _, _, err := l.step(n); err != nil {
			t.Fatal(err)
		}
	}
	if disk.names[path+".journal"] != nil || disk.names[path+".journal.bak"] != nil {
		t.Errorf("there is still a journal among %d files", len(disk.names))
	}
	if got := openLedger(t, disk, path).rows; !reflect.DeepEqual(got, l.rows) {
		t.Errorf("loaded %v, want %v", got, l.rows)
	}
}

// What a change writes does not grow with the table.
func TestBytesWrittenPerChange(t *testing.T) {
	fixture.Slow(t)
	cost := func(rows int) int {
		disk := newFakeFS()
		l := openLedger(t, disk, path)
		for n := range rows {
			name := fmt.Sprintf("row-%08d", n)
			l.rows[name] = map[int32]int64{0: 1}
			if err := l.file.Save(&table{Rows: map[string]map[int32]int64{name: l.rows[name]}}, l.whole); err != nil {
				t.Fatal(err)
			}
		}
		return disk.written / rows
	}
	few, many := cost(500), cost(8000)
	if many > few*5/4 {
		t.Errorf("%d bytes for each of 500 rows, %d for each of 8000", few, many)
	}
}

// A journal that cannot be read is no reason to forget what the file has; another
// trouble is one not to start.
func TestUnreadableJournal(t *testing.T) {
	disk, _ := withJournal(t)
	disk.unreadable, disk.unreadableBy = path+".journal", syscall.EIO
	if l := openLedger(t, disk, path); len(l.rows) == 0 {
		t.Error("nothing is left")
	}
	disk.unreadableBy = syscall.EMFILE
	if _, err := open(disk).Load(); !errors.Is(err, syscall.EMFILE) {
		t.Errorf("load: %v", err)
	}
}

// With the file and its journal lost, the backups are all there is: they must not
// go before the table is whole again.
func TestBackupsStayUntilTheTableIsWhole(t *testing.T) {
	for at := 1; ; at++ {
		disk, _ := withJournal(t)
		disk.put(path, "")
		disk.put(path+".journal", "")
		l := openLedger(t, disk, path)
		if len(l.rows) == 0 {
			t.Fatal("nothing is left")
		}
		disk.calls, disk.crashAt = 0, at
		before, after, err := l.step(steps)
		for _, left := range disk.afterPowerCut() {
			if got := openLedger(t, left, path).rows; !reflect.DeepEqual(got, after) && (err == nil || !reflect.DeepEqual(got, before)) {
				t.Fatalf("cut at call %d (%v): loaded %v, want %v or %v", at, err, got, before, after)
			}
		}
		if err == nil {
			return
		}
	}
}

// On a disk where a journal cannot grow, a large table is written into the room that its
// old versions have.
func TestNoRoomForAJournal(t *testing.T) {
	dir := t.TempDir()
	disk, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	l := openLedger(t, disk, filepath.Join(dir, "table.json"))
	for n := range steps {
		if n == steps/2 {
			disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
				if op.Kind == faultfs.Write && strings.Contains(op.Name, ".journal") {
					return &faultfs.Fault{Err: syscall.ENOSPC, Written: op.Len / 2}
				}
				return nil
			})
		}
		if _, _, err := l.step(n); err != nil {
			t.Fatalf("change %d: %v", n, err)
		}
		if again := openLedger(t, segment.OS(), filepath.Join(dir, "table.json")); !reflect.DeepEqual(again.rows, l.rows) {
			t.Fatalf("change %d: %v became %v", n, l.rows, again.rows)
		}
	}
}
