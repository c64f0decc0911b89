package positions

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func reopen(t *testing.T, fsys segment.FS, dir string) (*File, []Position) {
	t.Helper()
	f, at, backup, lost, err := Open(fsys, dir)
	if err = errors.Join(err, backup, lost); err != nil {
		t.Fatal(err)
	}
	return f, at
}

// change moves readers, and now and then adds one or removes one.
func change(rng *rand.Rand, at []Position, step int) []Position {
	at = slices.Clone(at)
	switch n := rng.IntN(20); {
	case n == 0 || len(at) == 0:
		// One that comes back under an old name begins anew.
		at = append(at, Position{Name: "reader", Topic: "t", Queue: int32(rng.IntN(5)), Offset: int64(rng.IntN(3))})
		slices.SortFunc(at, func(a, b Position) int { return int(a.Queue - b.Queue) })
		at = slices.CompactFunc(at, func(a, b Position) bool { return a.same(&b) })
	case n == 1:
		i := rng.IntN(len(at))
		at = slices.Delete(at, i, i+1)
	default:
		at[rng.IntN(len(at))].Offset += int64(step)
	}
	return at
}

// Positions are what was saved last, also after a power cut before any call.
func TestPowerCut(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(8) {
		dir := filepath.Join(t.TempDir(), "live")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		ffs, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		f, saved := reopen(t, ffs, dir)
		next, rng := saved, rand.New(rand.NewPCG(seed, 1))
		cutting := rand.New(rand.NewPCG(seed, 2))
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Read {
				return nil
			}
			left := filepath.Join(t.TempDir(), "cut")
			if err := ffs.Crash(cutting, left); err != nil {
				t.Fatal(err)
			}
			_, at, _, lost, err := Open(testfs.New(), left)
			if err = errors.Join(err, lost); err != nil || !slices.Equal(at, saved) && !slices.Equal(at, next) {
				t.Fatalf("seed %d, cut before %s of %s: %v, %v; want %v or %v", seed, op.Kind, filepath.Base(op.Name), at, err, saved, next)
			}
			if same, err := Read(os.ReadFile, left); err != nil || !slices.Equal(same, at) {
				t.Fatalf("read only: %v, %v; want %v", same, err, at)
			}
			os.RemoveAll(left)
			return nil
		})
		for step := range 120 {
			next = change(rng, saved, step)
			if err := f.Save(sliceList(slices.Clone(next))); err != nil {
				t.Fatal(err)
			}
			saved = next
			if step%17 == 0 {
				f.Close()
				var at []Position
				if f, at = reopen(t, ffs, dir); !slices.Equal(at, saved) {
					t.Fatalf("reopened: %v, want %v", at, saved)
				}
			}
		}
		ffs.SetHook(nil)
		f.Close()
	}
}

// A save that fails leaves the position before, or that after it; later ones are not
// harmed.
func TestFailingCalls(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(20) {
		dir := filepath.Join(t.TempDir(), "live")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		ffs, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		f, saved := reopen(t, ffs, dir)
		rng := rand.New(rand.NewPCG(seed, 3))
		broken := errors.New("broken")
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Read || rng.IntN(6) > 0 {
				return nil
			}
			return &faultfs.Fault{Err: broken, Written: op.Len / 2}
		})
		tried := [][]Position{saved}
		for step := range 150 {
			next := change(rng, tried[len(tried)-1], step)
			if err := f.Save(sliceList(slices.Clone(next))); err == nil {
				tried = nil
			} else if !errors.Is(err, broken) {
				t.Fatal(err)
			}
			tried = append(tried, next)
		}
		ffs.SetHook(nil)
		left := filepath.Join(t.TempDir(), "cut")
		if err := ffs.Crash(rng, left); err != nil {
			t.Fatal(err)
		}
		_, at, _, lost, err := Open(segment.OS(), left)
		if err = errors.Join(err, lost); err != nil || !slices.ContainsFunc(tried, func(p []Position) bool { return slices.Equal(p, at) }) {
			t.Errorf("seed %d: %v, %v; want one of %v", seed, at, err, tried)
		}
		f.Close()
	}
}

// A move is one write of a page and one sync.
func TestMoveIsOnePage(t *testing.T) {
	dir := t.TempDir()
	ffs, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	f, _ := reopen(t, ffs, dir)
	defer f.Close()
	at := make([]Position, 400)
	for i := range at {
		at[i] = Position{Name: "reader", Topic: fmt.Sprintf("topic-%03d", i)}
	}
	for range 2 { // the list, and the file of moves
		if err := f.Save(sliceList(slices.Clone(at))); err != nil {
			t.Fatal(err)
		}
	}
	var calls []string
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		calls = append(calls, fmt.Sprint(op.Kind, " ", op.Len))
		return nil
	})
	at[7].Offset = 9
	if err := f.Save(sliceList(slices.Clone(at))); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(calls, []string{"write 4096", "sync 0"}) {
		t.Errorf("calls %q", calls)
	}
}

func save(t *testing.T, f *File, at ...Position) {
	t.Helper()
	if err := f.Save(sliceList(slices.Clone(at))); err != nil {
		t.Fatal(err)
	}
}

// A reader is set back where its queue lost its end. It must not jump over what came since.
func TestSetBack(t *testing.T) {
	dir := t.TempDir()
	f, _ := reopen(t, segment.OS(), dir)
	save(t, f, Position{Name: "a", Topic: "t", Offset: 100})
	save(t, f, Position{Name: "a", Topic: "t", Offset: 60})
	f.Close()
	f, at := reopen(t, segment.OS(), dir)
	defer f.Close()
	if at[0].Offset != 60 {
		t.Errorf("at %d, want 60", at[0].Offset)
	}
}

// Moves that stayed when the list was removed, so that readers begin anew, are not for
// the new list, even if that says the same as the first one did.
func TestMovesOfARemovedList(t *testing.T) {
	dir := t.TempDir()
	f, _ := reopen(t, segment.OS(), dir)
	for offset := range int64(4) {
		save(t, f, Position{Name: "a", Topic: "t", Offset: offset})
	}
	f.Close()
	for _, name := range []string{listFile, listFile + ".bak"} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
	}
	f, _ = reopen(t, segment.OS(), dir)
	save(t, f, Position{Name: "a", Topic: "t"})
	f.Close()
	f, at := reopen(t, segment.OS(), dir)
	defer f.Close()
	if at[0].Offset != 0 {
		t.Errorf("at %d, want 0", at[0].Offset)
	}
}

// A list of which nobody knows whether it took its place makes no later position void.
func TestListNotSynced(t *testing.T) {
	dir := t.TempDir()
	ffs, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	f, _ := reopen(t, ffs, dir)
	one, other := Position{Name: "a", Topic: "t"}, Position{Name: "b", Topic: "t"}
	save(t, f, one)
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.SyncDir {
			return &faultfs.Fault{Err: errors.New("broken")}
		}
		return nil
	})
	if f.Save(sliceList{one, other}) == nil {
		t.Fatal("no error")
	}
	ffs.SetHook(nil)
	one.Offset = 7
	save(t, f, one)
	f.Close()
	f, at := reopen(t, ffs, dir)
	defer f.Close()
	if !slices.Equal(at, []Position{one}) {
		t.Errorf("%v, want %v", at, one)
	}
}

// Where a new reader has no room the others move on.
func TestNoRoomInTheList(t *testing.T) {
	dir := t.TempDir()
	ffs, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	f, _ := reopen(t, ffs, dir)
	one, other := Position{Name: "a", Topic: "t"}, Position{Name: "b", Topic: "t"}
	save(t, f, one)
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write && filepath.Base(op.Name) != MovesFile {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	one.Offset = 7
	if err := f.Save(sliceList{one, other}); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("error %v", err)
	}
	f.Close()
	f, at := reopen(t, ffs, dir)
	defer f.Close()
	if !slices.Equal(at, []Position{one}) {
		t.Errorf("%v, want %v", at, one)
	}
}

// A process is killed before a move is synced, and the next one has moved on from it when the
// power goes: what was durable before may not be all that is lost.
func TestPowerCutAfterKill(t *testing.T) {
	fixture.Slow(t)
	killed := errors.New("killed")
	for seed := range uint64(30) {
		root := t.TempDir()
		dir, cut := filepath.Join(root, "live"), filepath.Join(root, "cut")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		ffs, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		at := func(offset int64) []Position { // more than a sector has
			all := make([]Position, 200)
			for i := range all {
				all[i] = Position{Name: "reader", Topic: "t", Queue: int32(i), Offset: offset}
			}
			return all
		}
		f, _ := reopen(t, ffs, dir)
		if err := errors.Join(f.Save(sliceList(at(0))), f.Save(sliceList(at(10)))); err != nil {
			t.Fatal(err)
		}
		atSync := func(do func() *faultfs.Fault) {
			ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
				if op.Kind == faultfs.Sync {
					return do()
				}
				return nil
			})
		}
		atSync(func() *faultfs.Fault { return &faultfs.Fault{Err: killed} })
		if err := f.Save(sliceList(at(20))); !errors.Is(err, killed) {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		atSync(func() *faultfs.Fault {
			os.RemoveAll(cut) // the last one counts
			if err := ffs.Crash(rand.New(rand.NewPCG(seed, 1)), cut); err != nil {
				t.Error(err)
			}
			return nil
		})
		f, _ = reopen(t, ffs, dir)
		if err := errors.Join(f.Save(sliceList(at(30))), f.Close()); err != nil {
			t.Fatal(err)
		}
		f, left := reopen(t, segment.OS(), cut)
		if len(left) != 200 || left[0].Offset < 10 {
			t.Errorf("seed %d: left %v", seed, left)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
