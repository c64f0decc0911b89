package archive

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// interrupted imports into a store that has some messages already, over a file
// system that calls hook before every change. It returns the store's directory.
func interrupted(t *testing.T, path string, hook func(ffs *faultfs.FS, n int64) *faultfs.Fault) (dir string, err error) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "store")
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	store(t, dir, 1000, 1003)
	ffs, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	var n atomic.Int64
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Read || op.Kind == faultfs.Map {
			return nil
		}
		return hook(ffs, n.Add(1))
	})
	o := options(dir)
	o.FS = ffs
	_, err = Import(t.Context(), ImportOptions{Path: path, Store: o})
	ffs.SetHook(nil)
	return dir, err
}

func TestImportInterruptedSample(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) { importInterrupted(t, 7) })
}

// importInterrupted lets the power go before every stride-th change that an
// import makes, and finishes it on what the disk has then: every message is
// there once, in order.
func importInterrupted(t *testing.T, stride int64) {
	const n = 40
	_, path := exported(t, n)
	defer smallBatches(7)()
	want := append(bodies(1000, 1003), bodies(0, n)...)
	step := int64(1)
	for ; ; step += stride {
		crashed := filepath.Join(t.TempDir(), "crashed")
		reached := false
		if _, err := interrupted(t, path, func(ffs *faultfs.FS, at int64) *faultfs.Fault {
			if at == step {
				reached = true
				if err := ffs.Crash(rand.New(rand.NewPCG(uint64(step), 0)), crashed); err != nil {
					t.Error(err)
				}
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		if !reached {
			break
		}
		done, err := Import(t.Context(), ImportOptions{Path: path, Store: options(crashed)})
		if err != nil || done.Frames != n {
			t.Fatalf("step %d: %+v %v", step, done, err)
		}
		if got := contents(t, crashed); !slices.Equal(got, want) {
			t.Fatalf("step %d: %d messages, want %d\n%.40q", step, len(got), len(want), got)
		}
	}
	if step < 60 {
		t.Errorf("only %d steps: the test looks at too little", step)
	}
}

func TestImportGoesOnAfterFailureSample(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) { importAfterFailure(t, 7) })
}

// importAfterFailure makes every stride-th call fail once, as a disk that
// is full does, and imports again.
func importAfterFailure(t *testing.T, stride int64) {
	const n = 40
	_, path := exported(t, n)
	defer smallBatches(7)()
	want := append(bodies(1000, 1003), bodies(0, n)...)
	failures := int64(0)
	for step := int64(1); ; step += stride {
		reached := false
		dir, err := interrupted(t, path, func(_ *faultfs.FS, at int64) *faultfs.Fault {
			if at != step {
				return nil
			}
			reached = true
			return &faultfs.Fault{Err: syscall.ENOSPC, Written: 20}
		})
		if !reached {
			break
		}
		if err != nil {
			failures++
		}
		done, err := Import(t.Context(), ImportOptions{Path: path, Store: options(dir)})
		if err != nil || done.Frames != n {
			t.Fatalf("step %d: %+v %v", step, done, err)
		}
		if got := contents(t, dir); !slices.Equal(got, want) {
			t.Fatalf("step %d: %d messages, want %d\n%.40q", step, len(got), len(want), got)
		}
	}
	if failures < 20/stride {
		t.Errorf("only %d failures reached the import", failures)
	}
}

// TestImportAfterTheStoreRan: between the interruption and the next try other
// messages were stored.
func TestImportAfterTheStoreRan(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testImportAfterTheStoreRan)
}

func testImportAfterTheStoreRan(t *testing.T) {
	const n = 40
	_, path := exported(t, n)
	defer smallBatches(7)()
	for _, step := range []int64{20, 30, 40} {
		crashed := filepath.Join(t.TempDir(), "crashed")
		if _, err := interrupted(t, path, func(ffs *faultfs.FS, at int64) *faultfs.Fault {
			if at == step {
				if err := ffs.Crash(rand.New(rand.NewPCG(uint64(step), 0)), crashed); err != nil {
					t.Error(err)
				}
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		store(t, crashed, 2000, 2005)
		done, err := Import(t.Context(), ImportOptions{Path: path, Store: options(crashed)})
		if err != nil || done.Frames != n {
			t.Fatalf("step %d: %+v %v", step, done, err)
		}
		got := contents(t, crashed)
		others := bodies(2000, 2005)
		got = slices.DeleteFunc(got, func(b string) bool { return slices.Contains(others, b) })
		if want := append(bodies(1000, 1003), bodies(0, n)...); !slices.Equal(got, want) {
			t.Errorf("step %d: %d messages, want %d", step, len(got), len(want))
		}
	}
}

// TestImportIntoAStoreThatLostItsEnd refuses: what is noted is not there.
func TestImportIntoAStoreThatLostItsEnd(t *testing.T) {
	_, path := exported(t, 20)
	dir := t.TempDir()
	if _, err := Import(t.Context(), ImportOptions{Path: path, Store: options(dir)}); err != nil {
		t.Fatal(err)
	}
	note, err := filepath.Glob(filepath.Join(dir, "import-*.json"))
	if err != nil || len(note) != 1 {
		t.Fatalf("%v %v", note, err)
	}
	id := filepath.Base(note[0])[len("import-") : len("import-")+32]
	if err := os.WriteFile(note[0], fmt.Appendf(nil, `{"export":%q,"done":10,"end":1000000}`, id), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Import(t.Context(), ImportOptions{Path: path, Store: options(dir)}); err == nil {
		t.Error("it is imported")
	}
}

// smallBatches makes a note follow every few messages.
func smallBatches(n int) (restore func()) {
	was := batchFrames
	batchFrames = n
	return func() { batchFrames = was }
}
