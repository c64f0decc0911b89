package tombstones

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func load(t *testing.T, fsys segment.FS, dir string) *File {
	t.Helper()
	f := New(fsys, dir)
	if warning, err := f.Load(); warning != nil || err != nil {
		t.Fatal(warning, err)
	}
	return f
}

func live(t *testing.T) (*faultfs.FS, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "live")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	ffs, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	return ffs, dir
}

func shorten(t *testing.T) {
	t.Helper()
	was := smallJournal
	smallJournal = 300
	t.Cleanup(func() { smallJournal = was })
}

// bury deletes one of a few topics at the log's end, which moves on.
func bury(f *File, rng *rand.Rand, end int64) (next map[string]int64, do func() error) {
	topic := fmt.Sprint("topic-", rng.IntN(12))
	next = maps.Clone(f.All())
	next[topic] = end
	return next, func() error { return f.Bury(topic, end, 0) }
}

// What was buried is known after a power cut before any call, and what was taken back,
// because the log had lost its end, does not return.
func TestPowerCut(t *testing.T) {
	fixture.Slow(t)
	shorten(t)
	for seed := range uint64(6) {
		ffs, dir := live(t)
		f := load(t, ffs, dir)
		saved := map[string]int64{}
		next, rng, cutting := saved, rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
		bounding := int64(-1)
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Read {
				return nil
			}
			left := filepath.Join(t.TempDir(), "cut")
			if err := ffs.Crash(cutting, left); err != nil {
				t.Fatal(err)
			}
			again := New(testfs.New(), left)
			if _, err := again.Load(); err != nil { // the backup may have to stand in
				t.Fatal(err)
			}
			if bounding >= 0 { // the next start does it once more, before anything is appended
				if _, err := again.Bound(bounding, 0); err != nil {
					t.Fatal(err)
				}
			}
			if !maps.Equal(again.All(), saved) && !maps.Equal(again.All(), next) {
				t.Fatalf("seed %d, cut before %s of %s: %v; want %v or %v", seed, op.Kind, filepath.Base(op.Name), again.All(), saved, next)
			}
			if same, err := Read(os.ReadFile, left); err != nil || bounding < 0 && !maps.Equal(same, again.All()) {
				t.Fatalf("read only: %v, %v; want %v", same, err, again.All())
			}
			again.Close()
			os.RemoveAll(left)
			return nil
		})
		for step := range 80 {
			end := int64(1000 + 10*step)
			if step%25 == 24 {
				bounding = end - 100
				next = maps.Clone(saved)
				for topic, at := range next {
					next[topic] = min(at, bounding)
				}
				if _, err := f.Bound(bounding, 0); err != nil {
					t.Fatal(err)
				}
				bounding, saved = -1, next
				continue
			}
			var do func() error
			next, do = bury(f, rng, end)
			if err := do(); err != nil {
				t.Fatal(err)
			}
			if saved = next; step%17 == 0 {
				f.Close()
				if f = load(t, ffs, dir); !maps.Equal(f.All(), saved) {
					t.Fatalf("loaded again: %v, want %v", f.All(), saved)
				}
			}
		}
		ffs.SetHook(nil)
		f.Close()
	}
}

// On a full disk, and where writes of the journal fail, the whole file takes its place.
func TestJournalThatCannotBeWritten(t *testing.T) {
	for _, broken := range []error{syscall.ENOSPC, errors.New("broken")} {
		ffs, dir := live(t)
		f := load(t, ffs, dir)
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if filepath.Base(op.Name) == JournalFile && op.Kind != faultfs.Read {
				return &faultfs.Fault{Err: broken, Written: op.Len / 2}
			}
			return nil
		})
		for i := range int64(5) {
			if err := f.Bury(fmt.Sprint("t", i), i+1, 0); err != nil {
				t.Fatal(err)
			}
		}
		ffs.SetHook(nil)
		f.Close()
		if got := load(t, segment.OS(), dir).All(); len(got) != 5 || got["t4"] != 5 {
			t.Errorf("%v: loaded %v", broken, got)
		}
	}
}

// A deletion writes as much when thousands were before it.
func TestDeletionCostsALine(t *testing.T) {
	fixture.Slow(t)
	ffs, dir := live(t)
	f := load(t, ffs, dir)
	written := 0
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write {
			written += op.Len
		}
		return nil
	})
	const topics = 10_000
	for i := range topics {
		if err := f.Bury(fmt.Sprintf("a-topic-of-some-length-%d", i), int64(i+1), 0); err != nil {
			t.Fatal(err)
		}
	}
	if each := written / topics; each > 400 {
		t.Errorf("%d bytes are written for each of %d deletions", each, topics)
	}
	if err := f.Forget(topics / 2); err != nil {
		t.Fatal(err)
	}
	ffs.SetHook(nil)
	f.Close()
	if got := load(t, segment.OS(), dir).All(); len(got) != topics/2 {
		t.Errorf("%d are left where the log begins at half of them", len(got))
	}
	if journal, err := os.ReadFile(filepath.Join(dir, JournalFile)); err != nil || len(journal) != 0 {
		t.Errorf("journal of %d bytes, %v", len(journal), err)
	}
}

// Damage is told, and costs what it hit.
func TestDamage(t *testing.T) {
	dir := t.TempDir()
	f := load(t, segment.OS(), dir)
	for _, topic := range []string{"a", "b", "c"} {
		if err := f.Bury(topic, 7, 0); err != nil {
			t.Fatal(err)
		}
	}
	f.Close()
	path := filepath.Join(dir, JournalFile)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(text), `"b":7`, `"b":8`, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	f = New(segment.OS(), dir)
	if warning, err := f.Load(); warning == nil || err != nil || !maps.Equal(f.All(), map[string]int64{"a": 7, "c": 7}) {
		t.Errorf("warning %v, error %v, loaded %v", warning, err, f.All())
	}
	if _, err := Read(os.ReadFile, dir); err == nil {
		t.Error("who looks at the store is not told of the damage")
	}
	for _, name := range []string{WholeFile, WholeFile + ".bak"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("{"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	f = New(segment.OS(), dir)
	if _, err := f.Load(); !errors.Is(err, segment.ErrStateLost) || f.At("c") != 7 {
		t.Errorf("error %v, journal says %v", err, f.All())
	}
}
