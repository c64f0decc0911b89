package statefile_test

import (
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker/statefile"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

type number struct{ n int }

type numbers = statefile.Table[number, numbersFile]

type numbersFile struct {
	Version protocol.DataVersion `json:"dataVersion"`
	Rows    map[string]*int      `json:"rows"`
}

func newTable(disk *fakeFS) *numbers {
	file := statefile.New(disk, path, slog.New(slog.DiscardHandler), func(*numbersFile) error { return nil })
	return statefile.NewTable(protocol.DataVersion{}, nil, statefile.TableOptions[number, numbersFile]{
		File: file, Now: time.Now,
		Form: func(v protocol.DataVersion, rows iter.Seq2[string, *number]) *numbersFile {
			f := &numbersFile{Version: v, Rows: map[string]*int{}}
			for name, row := range rows {
				if f.Rows[name] = nil; row != nil {
					f.Rows[name] = &row.n
				}
			}
			return f
		},
	})
}

type numbersView = statefile.View[number]

func valueOf(v *numbersView, name string) int {
	if row := v.Get(name); row != nil {
		return row.n
	}
	return 0
}

func increment(name string) func(*numbersView) (map[string]*number, error) {
	return func(now *numbersView) (map[string]*number, error) {
		return map[string]*number{name: {valueOf(now, name) + 1}}, nil
	}
}

func TestChangesShareSaves(t *testing.T) {
	const changes = 100
	var edited, returned sync.WaitGroup
	edited.Add(changes)
	disk, saves := newFakeFS(), 0
	disk.onSync = func() { saves++; edited.Wait() } // the first save lasts until all are staged
	table := newTable(disk)
	for range changes {
		returned.Go(func() {
			err := table.Change(func(now *numbersView) (map[string]*number, error) {
				defer edited.Done()
				return increment("n")(now)
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	returned.Wait()
	if got := valueOf(table.View(), "n"); got != changes {
		t.Errorf("n is %d, want %d", got, changes)
	}
	if saves > 2 {
		t.Errorf("%d changes at once took %d saves, want at most 2", changes, saves)
	}
}

func TestChangeIsInvisibleUntilSaved(t *testing.T) {
	disk := newFakeFS()
	table := newTable(disk)
	disk.onSync = func() {
		if valueOf(table.View(), "n") != 0 {
			t.Error("a change is visible before it is saved")
		}
	}
	before := table.View().Version()
	if err := table.Change(increment("n")); err != nil {
		t.Fatal(err)
	}
	if v := table.View(); valueOf(v, "n") != 1 || v.Version() == before {
		t.Error("a saved change is not visible, or has moved no version")
	}
}

// Who finds a change already made must not go on before that change is durable.
func TestChangeThatFindsNothingToDoWaitsForWhatItSaw(t *testing.T) {
	saving, finish := make(chan struct{}), make(chan struct{})
	disk, saves := newFakeFS(), 0
	disk.onSync = func() { saves++; close(saving); <-finish }
	table := newTable(disk)
	var done sync.WaitGroup
	done.Go(func() { _ = table.Change(increment("n")) })
	<-saving
	err := table.Change(func(now *numbersView) (map[string]*number, error) {
		if valueOf(now, "n") != 1 {
			t.Errorf("edit sees n = %d, want the staged 1", valueOf(now, "n"))
		}
		close(finish)
		return nil, nil
	})
	if got := valueOf(table.View(), "n"); err != nil || got != 1 {
		t.Errorf("returned %v with n = %d visible, want 1", err, got)
	}
	done.Wait()
	if saves != 1 {
		t.Errorf("%d saves, want 1", saves)
	}
}

func TestFailedSaveUndoesWhatIsNotSaved(t *testing.T) {
	var edited, returned sync.WaitGroup
	edited.Add(3)
	disk := newFakeFS()
	disk.onSync = edited.Wait // so that none comes after the failure
	disk.faultAt = 4          // that sync
	table := newTable(disk)
	for _, name := range []string{"a", "b", "c"} {
		returned.Go(func() {
			err := table.Change(func(now *numbersView) (map[string]*number, error) {
				defer edited.Done()
				return increment(name)(now)
			})
			if !errors.Is(err, errFault) {
				t.Errorf("change of %s: %v, want %v", name, err, errFault)
			}
		})
	}
	returned.Wait()
	if n := table.View().Len(); n != 0 {
		t.Errorf("%d undone changes are visible", n)
	}
	nothing := func(*numbersView) (map[string]*number, error) { return nil, nil }
	if err := table.Change(nothing); err != nil {
		t.Errorf("an old failure is reported again: %v", err)
	}
	disk.onSync = nil
	if err := table.Change(increment("d")); err != nil {
		t.Fatal(err)
	}
	if v := table.View(); v.Len() != 1 || valueOf(v, "d") != 1 {
		t.Errorf("%d rows, want only d", v.Len())
	}
}

func TestRefusedEditChangesNothing(t *testing.T) {
	disk := newFakeFS()
	refused := errors.New("refused")
	err := newTable(disk).Change(func(*numbersView) (map[string]*number, error) {
		return map[string]*number{"n": {1}}, refused
	})
	if err != refused || disk.calls != 0 {
		t.Errorf("error %v, %d calls", err, disk.calls)
	}
}

// Views are compared with maps that went through the same changes. One that was
// taken earlier stays as it was.
func TestViewsAreMapsOfTheirTime(t *testing.T) {
	fixture.Slow(t)
	table, rng := newTable(newFakeFS()), rand.New(rand.NewPCG(1, 2))
	model := map[string]*number{}
	var views []*numbersView
	var models []map[string]*number
	for range 300 {
		changes := map[string]*number{}
		for range 1 + rng.IntN(8) {
			name := fmt.Sprint(rng.IntN(2000))
			if changes[name] = nil; rng.IntN(3) > 0 {
				changes[name] = &number{rng.Int()}
			}
		}
		if err := table.Change(func(*numbersView) (map[string]*number, error) { return changes, nil }); err != nil {
			t.Fatal(err)
		}
		maps.Copy(model, changes)
		maps.DeleteFunc(model, func(_ string, row *number) bool { return row == nil })
		views, models = append(views, table.View()), append(models, maps.Clone(model))
	}
	for i, v := range views {
		if got := maps.Collect(v.All()); !maps.Equal(got, models[i]) || v.Len() != len(models[i]) {
			t.Fatalf("view %d has %d rows (%d), want %d, or others", i, len(got), v.Len(), len(models[i]))
		}
		old := rng.IntN(i + 1)
		since := maps.Clone(models[i])
		maps.DeleteFunc(since, func(name string, row *number) bool { return models[old][name] == row })
		if got := maps.Collect(v.Since(views[old])); !maps.Equal(got, since) {
			t.Fatalf("view %d has %d rows that view %d has not, want %d", i, len(got), old, len(since))
		}
	}
	for name, row := range model {
		if v := table.View(); v.Get(name) != row || v.GetBytes([]byte(name)) != row {
			t.Fatalf("row %s is %v, want %v", name, v.Get(name), row)
		}
	}
}
