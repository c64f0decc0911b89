package timerlog

import (
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func open(t *testing.T, dir string, end, floor int64) *Log {
	t.Helper()
	l, err := Open(segment.OS(), dir, end, floor)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func all(Unit) bool { return true }

// TestNext compares the log with a sorted list: all units, in order, a few at a time.
func TestNext(t *testing.T) {
	fixture.Slow(t)
	const now = 1_700_000_000_000
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	l := open(t, dir, 0, 0)
	var want []Unit
	for i := range 50 {
		var units []Unit
		for j := range 200 {
			far := time.Duration(rng.Int64N(int64(time.Hour))) << rng.IntN(16) // up to 7 years
			units = append(units, Unit{Due: now + far.Milliseconds(), Offset: int64(i*200 + j), Recall: rng.IntN(10) == 0})
		}
		if err := l.Add(now, units); err != nil {
			t.Fatal(err)
		}
		want = append(want, units...)
	}
	if files, _ := os.ReadDir(dir); len(files) < 50 || len(files) > 400 {
		t.Errorf("%d files", len(files))
	}
	if err := l.Changes().Sync(); err != nil || l.Units() != int64(len(want)) {
		t.Fatalf("%d units, %v", l.Units(), err)
	}
	slices.SortFunc(want, Unit.Compare)
	l = open(t, dir, math.MaxInt64, 0)
	var got []Unit
	for more, last := true, (Unit{}); more; {
		var units []Unit
		var err error
		if units, more, err = l.Next(700, func(u Unit) bool { return u.Compare(last) > 0 }); err != nil {
			t.Fatal(err)
		}
		got = append(got, units...)
		last = got[len(got)-1]
		if err := l.Drop(last.Due); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d units, want %d, or others", len(got), len(want))
	}
	if files, _ := os.ReadDir(dir); len(files) > 1 {
		t.Errorf("%d files are left", len(files))
	}
}

// TestOpenCuts: what came after progress was saved is cut off, and may come again.
func TestOpenCuts(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, 0, 0)
	for i := range int64(10000) { // more than is read at once
		if err := l.Add(0, []Unit{{Due: 1000 + i%3*60_000, Offset: i}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, end := range []int64{10000, 9999, 700, 1, 0} {
		l = open(t, dir, end, 0)
		units, _, err := l.Next(1<<20, all)
		if err != nil || int64(len(units)) != end || l.Units() != end {
			t.Fatalf("%d units of offsets below %d, %v", len(units), end, err)
		}
	}
}

// TestFailedAdd leaves nothing behind, and is as good as new when it is tried again.
func TestFailedAdd(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, 0, 0)
	units := []Unit{{Due: 1000, Offset: 1}, {Due: 100_000, Offset: 2}}
	if err := l.Add(0, units[:1]); err != nil {
		t.Fatal(err)
	}
	blocked := filepath.Join(dir, "000000000100000-000000000110000")
	if err := os.Mkdir(blocked, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := l.Add(0, units); err == nil {
		t.Fatal("written to a directory")
	}
	if err := os.Remove(blocked); err != nil {
		t.Fatal(err)
	}
	if err := l.Add(0, units[1:]); err != nil {
		t.Fatal(err)
	}
	if got, _, err := l.Next(10, all); err != nil || !slices.Equal(got, units) {
		t.Errorf("units are %v, %v", got, err)
	}
}

// TestDamage: a changed bit is seen wherever it is.
func TestDamage(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, 0, 0)
	if err := l.Add(0, []Unit{{Due: 5, Offset: 1}, {Due: 6, Offset: 2, Recall: true}}); err != nil {
		t.Fatal(err)
	}
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	path := filepath.Join(dir, files[0].Name())
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(good) {
		bad := slices.Clone(good)
		bad[bit/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(path, bad, 0o644); err != nil {
			t.Fatal(err)
		}
		if units, _, err := l.Next(10, all); !errors.Is(err, ErrDamaged) {
			t.Fatalf("bit %d: %v, %v", bit, units, err)
		}
	}
}
