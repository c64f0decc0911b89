package state

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A damage changes the file at path. earlier is the same file of an earlier copy of the store.
type damage func(path, earlier string) error

func rewrite(edit func([]byte) []byte) damage {
	return func(path, _ string) error {
		data, err := os.ReadFile(path)
		return errors.Join(err, os.WriteFile(path, edit(data), 0o600))
	}
}

var damages = map[string]damage{
	"deleted":   func(path, _ string) error { return os.Remove(path) },
	"emptied":   rewrite(func([]byte) []byte { return nil }),
	"truncated": rewrite(func(data []byte) []byte { return data[:len(data)*3/4] }),
	"zeroed":    rewrite(func(data []byte) []byte { return make([]byte, len(data)) }),
	"garbled":   rewrite(func(data []byte) []byte { return bytes.ReplaceAll(data, []byte(`"n":`), []byte(`"n":7`)) }),
	"rolled back": func(path, earlier string) error {
		if _, err := os.Stat(earlier); err != nil {
			return os.Remove(path)
		}
		return os.Rename(earlier, path)
	},
}

// populate returns a store whose counter has reached n, and a copy from before its last changes.
func populate(t *testing.T, name string, small, n int) (root, earlier string) {
	root = t.TempDir()
	s := openStore(t, quickFS, root)
	c, err := openCounter(s, name, small)
	must(t, err)
	for c.N < n {
		if c.N == n-3 {
			earlier = copyDir(t, root)
		}
		must(t, c.add())
	}
	return root, earlier
}

// wantReportedOrWhole starts a damaged store, and starts it again before and after the problem is dismissed.
func wantReportedOrWhole(t *testing.T, root, name string, small, n int) {
	t.Helper()
	start := func() (*Store, *counter, error) {
		s := openStore(t, quickFS, root)
		c, err := openCounter(s, name, small)
		return s, c, err
	}
	s, c, err := start()
	spec, _ := Lookup(name)
	if spec.Policy == Refuse && errors.Is(err, segment.ErrStateLost) {
		return
	}
	must(t, err)
	if c.N == n {
		return
	}
	if c.N > n || spec.Policy == Discard && c.N != 0 {
		t.Errorf("the counter went from %d to %d", n, c.N)
	}
	if subjects(s) != name {
		t.Fatalf("the counter fell from %d to %d, with the problems %q", n, c.N, subjects(s))
	}
	s, c, err = start()
	must(t, errors.Join(err, c.file.Settle(func() Text { return JSON(c) })))
	if dismissed, err := s.DismissProblems(""); dismissed != 1 || err != nil {
		t.Errorf("after a restart, %d problems were dismissed: %v", dismissed, err)
	}
	s, _, err = start()
	if err != nil || subjects(s) != "" {
		t.Errorf("after the dismissal, a start has the problems %q: %v", subjects(s), err)
	}
}

func TestLossOfAnyDeclaredFileIsReported(t *testing.T) {
	fixture.Slow(t)
	for _, name := range snapshotNames() {
		root, earlier := populate(t, name, snapshotsOnly, 5)
		for kind, damage := range damages {
			for _, suffixes := range [][]string{{""}, {"", ".bak", ".tmp"}} {
				t.Run(fmt.Sprint(name, " ", kind, len(suffixes)), func(t *testing.T) {
					root, earlier := copyDir(t, root), copyDir(t, earlier)
					for _, suffix := range suffixes {
						must(t, damage(filepath.Join(root, name+suffix), filepath.Join(earlier, name+suffix)))
					}
					wantReportedOrWhole(t, root, name, snapshotsOnly, 5)
				})
			}
		}
	}
}

func TestLossOfAnyPartOfAJournaledFileIsReported(t *testing.T) {
	fixture.Slow(t)
	for _, name := range []string{"config/topics.json", "config/access.json"} {
		for n := 5; n < 14; n++ {
			root, earlier := populate(t, name, withJournal, n)
			for kind, damage := range damages {
				for _, file := range []string{name, name + ".bak", name + ".journal", name + ".journal.bak", manifestName} {
					t.Run(fmt.Sprint(file, " ", kind, n), func(t *testing.T) {
						root, earlier := copyDir(t, root), copyDir(t, earlier)
						must(t, damage(filepath.Join(root, file), filepath.Join(earlier, file)))
						wantReportedOrWhole(t, root, name, withJournal, n)
					})
				}
			}
		}
	}
}

func TestFileOfAnotherProgramIsAccepted(t *testing.T) {
	const name = "config/topics.json"
	root, _ := populate(t, name, snapshotsOnly, 5)
	must(t, os.WriteFile(filepath.Join(root, name), []byte(`{"n": 2}`), 0o600))
	s := openStore(t, quickFS, root)
	if c, err := openCounter(s, name, snapshotsOnly); err != nil || c.N != 2 || subjects(s) != "" {
		t.Errorf("got %d with the problems %q: %v", c.N, subjects(s), err)
	}
}

func TestSaveDuringAnotherLoadIsNoLoss(t *testing.T) {
	const name = "lanes/splits-1.json"
	root, _ := populate(t, name, snapshotsOnly, 5)
	s := openStore(t, quickFS, root)
	c, err := openCounter(s, name, snapshotsOnly)
	must(t, err)
	found, err := NewFile(s.On(quickFS), filepath.Join(root, name), nil).Load(func([]byte) error { return c.add() })
	if !found || err != nil || subjects(s) != "" {
		t.Errorf("found %v with the problems %q: %v", found, subjects(s), err)
	}
}

func TestDeletionOfAnAdoptedFileIsReported(t *testing.T) {
	const name = "edge.json"
	root := t.TempDir()
	must(t, os.WriteFile(filepath.Join(root, name), []byte(`{"n":2}`), 0o600))
	_, err := openCounter(openStore(t, quickFS, root), name, snapshotsOnly)
	must(t, errors.Join(err, os.Remove(filepath.Join(root, name))))
	wantReportedOrWhole(t, root, name, snapshotsOnly, 2)
}

func TestBackupOfTheUsersNeverStandsInForADeletedFile(t *testing.T) {
	const name = "config/access.json"
	for state, prepare := range map[string]func(root string){
		"without a manifest": func(root string) { must(t, os.Remove(filepath.Join(root, manifestName))) },
		"from a master": func(root string) {
			s := openStore(t, quickFS, root)
			must(t, s.Follow())
			_, err := openCounter(s, name, snapshotsOnly)
			must(t, err)
		},
		"from an earlier release": func(root string) {
			must(t, os.Remove(filepath.Join(root, manifestName)))
			writeUnsealed(t, filepath.Join(root, name), 5)
			_, err := openCounter(openStore(t, quickFS, root), name, snapshotsOnly)
			must(t, err)
		},
	} {
		t.Run(state, func(t *testing.T) {
			root, _ := populate(t, name, snapshotsOnly, 5)
			prepare(root)
			must(t, os.Remove(filepath.Join(root, name)))
			wantReportedOrWhole(t, root, name, snapshotsOnly, 5)
		})
	}
}

// failCalls returns a file system on which calls of a kind fail, except on the manifest, which needs no new blocks.
func failCalls(t *testing.T, root string, kind faultfs.Kind, cause error) *faultfs.FS {
	fsys, err := faultfs.New(root)
	must(t, err)
	fsys.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == kind && filepath.Base(op.Name) != manifestName {
			return &faultfs.Fault{Err: cause}
		}
		return nil
	})
	return fsys
}

func TestLossOnAFullDiskOutlastsARestartUnlessItIsDismissed(t *testing.T) {
	const name = "config/topics.json"
	for _, dismiss := range []bool{false, true} {
		root, _ := populate(t, name, snapshotsOnly, 5)
		s := openStore(t, failCalls(t, root, faultfs.Write, syscall.ENOSPC), root)
		s.Report(Lost.Problemf("a", "lost"))
		if s.Save() {
			t.Fatal("the disk is not full")
		}
		if dismiss {
			_, err := s.DismissProblems("a")
			must(t, err)
		}
		s.Close()
		if got := subjects(openStore(t, quickFS, root)); (got == "") != dismiss {
			t.Errorf("dismissed %v: problems of %q", dismiss, got)
		}
	}
}

func TestFailedSaveIsAProblemUntilOneSucceeds(t *testing.T) {
	const name = "config/topics.json"
	root := t.TempDir()
	fsys := failCalls(t, root, faultfs.Create, syscall.ENOENT)
	s := openStore(t, fsys, root)
	c, err := openCounter(s, name, snapshotsOnly)
	must(t, err)
	if c.add() == nil || subjects(s) != name || s.Problems()[0].Kind != NotSaved {
		t.Errorf("after a failure: %v", s.Problems())
	}
	fsys.SetHook(nil)
	if c.add() != nil || subjects(s) != "" {
		t.Errorf("after a save: %v", s.Problems())
	}
}

func TestSaveThatAStepDownEndsIsNoProblem(t *testing.T) {
	root := t.TempDir()
	fsys := failCalls(t, root, faultfs.Create, ErrSteppedDown)
	s := openStore(t, fsys, root)
	c, err := openCounter(s, "config/topics.json", snapshotsOnly)
	must(t, err)
	if c.add() == nil || subjects(s) != "" {
		t.Errorf("the save must fail without a problem; have %v", s.Problems())
	}
}

func TestNothingIsExpectedOfAStoreThatOthersHaveChanged(t *testing.T) {
	const name = "config/topics.json"
	for _, foreign := range []bool{true, false} {
		root, earlier := populate(t, name, snapshotsOnly, 5)
		s, err := OpenStore(quickFS, root, foreign, slog.New(slog.DiscardHandler))
		must(t, err)
		if !foreign {
			must(t, s.Follow())
		}
		s.Close()
		must(t, damages["rolled back"](filepath.Join(root, name), filepath.Join(earlier, name)))
		s = openStore(t, quickFS, root)
		if c, err := openCounter(s, name, snapshotsOnly); err != nil || c.N != 2 || subjects(s) != "" {
			t.Errorf("foreign %v: got %d with the problems %q: %v", foreign, c.N, subjects(s), err)
		}
	}
}

func TestLossOfTheProblemsIsAProblem(t *testing.T) {
	root := t.TempDir()
	s := openStore(t, quickFS, root)
	s.Report(Lost.Problemf("a", "lost"))
	s.Close()
	must(t, os.Remove(filepath.Join(root, problemsName)))
	for range 2 {
		if got := subjects(openStore(t, quickFS, root)); got != problemsName {
			t.Errorf("problems of %q", got)
		}
	}
}

func TestOneKindOfProblemHidesNoOther(t *testing.T) {
	s := openStore(t, quickFS, t.TempDir())
	for i := range 2 * maxProblems {
		s.Report(health.Kind{Code: "other"}.Problemf(fmt.Sprint(i), "lost"))
	}
	s.Report(Lost.Problemf("last", "lost"))
	if len(s.Problems()) != maxProblems+1 || !strings.HasSuffix(subjects(s), " last") {
		t.Errorf("problems of %q", subjects(s))
	}
}
