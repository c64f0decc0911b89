package locks

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

// savingFS counts the saves of a file. onSave may be nil.
type savingFS struct {
	segment.FS
	saves  atomic.Int32
	onEdit func() // called for each change that is staged; may be nil
	onSave func() error
}

func (f *savingFS) Rename(from, to string) error {
	if filepath.Base(to) == "locks.json" {
		if f.saves.Add(1); f.onSave != nil {
			if err := f.onSave(); err != nil {
				return err
			}
		}
	}
	return f.FS.Rename(from, to)
}

type master struct {
	*Replicated
	t  *testing.T
	fs *savingFS
}

func open(t *testing.T, dir string, barrier func() error) master {
	t.Helper()
	fs := &savingFS{FS: segment.OS()}
	r, err := Replicate(new(Table), Options{
		FS: fs, Path: filepath.Join(dir, "locks.json"), Suspended: func() error { return nil }, Barrier: barrier,
		Logger: slog.New(slog.DiscardHandler),
		Now: func() time.Time {
			if fs.onEdit != nil {
				fs.onEdit()
			}
			return time.Now()
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return master{r, t, fs}
}

func (m master) ask(client string, q Queue, want bool) {
	m.t.Helper()
	if granted, err := m.LockAll(m.t.Context(), "g", client, []Queue{q}); err != nil || slices.Contains(granted, q) != want {
		m.t.Errorf("%s asks for %v and gets %v, %v", client, q, granted, err)
	}
}

func TestSuccessorGivesOwnersAWholeLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, released := t.TempDir(), Queue{"t", 4}
		old := open(t, dir, nil)
		old.ask("a", queue, true)
		old.ask("a", released, true)
		old.UnlockAll("g", "a", []Queue{released})
		old.UnlockAll("g", "b", []Queue{queue})
		for range 10 {
			time.Sleep(Life / 3)
			old.ask("a", queue, true)
		}
		if saves := old.fs.saves.Load(); saves != 3 {
			t.Errorf("%d saves for 3 changes of an owner", saves)
		}

		successor := open(t, dir, nil)
		successor.ask("b", released, true)
		time.Sleep(Life)
		successor.ask("b", queue, false)
		time.Sleep(time.Nanosecond)
		successor.ask("b", queue, true)
		open(t, dir, nil).ask("a", queue, false)
	})
}

func TestSuccessorDoesNotRenewExpiredLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		old := open(t, dir, nil)
		old.ask("a", queue, true)
		ctx, cancel := context.WithTimeout(t.Context(), Life+15*time.Second)
		defer cancel()
		if err := old.Run(ctx); err != nil {
			t.Fatal(err)
		}
		open(t, dir, nil).ask("b", queue, true)
	})
}

func TestCutOffMasterRenewsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		responses := make(chan error, 1)
		m := open(t, t.TempDir(), func() error { return <-responses })
		responses <- nil
		m.ask("a", queue, true)
		if granted, err := m.LockAll(t.Context(), "g", "a", []Queue{queue}); granted != nil || !errors.Is(err, errNoConfirmation) {
			t.Errorf("renewed %v, %v", granted, err)
		}

		// The late confirmation of an earlier request says nothing about the present.
		late := m.barrier.join()
		responses <- nil
		deposed := errors.New("deposed")
		responses <- deposed
		if <-late.done; !errors.Is(late.err, deposed) {
			t.Errorf("the second call returned %v", late.err)
		}
	})
}

func TestFailedSaveGrantsNothingAndKeepsOtherLocks(t *testing.T) {
	dir, other := t.TempDir(), Queue{"t", 4}
	m := open(t, dir, nil)
	m.ask("a", queue, true)
	full := errors.New("no space")
	m.fs.onSave = func() error { return full }
	for range 2 {
		if granted, err := m.LockAll(t.Context(), "g", "b", []Queue{other}); granted != nil || !errors.Is(err, full) {
			t.Errorf("locked %v, %v", granted, err)
		}
	}
	m.ask("a", queue, true)
	m.fs.onSave = nil
	m.ask("b", other, true)
	open(t, dir, nil).ask("a", other, false)
}

func TestConcurrentLocksShareASave(t *testing.T) {
	const clients = 100
	m := open(t, t.TempDir(), nil)
	var staged, asking sync.WaitGroup
	staged.Add(clients)
	m.fs.onSave = func() error { staged.Wait(); return nil }
	m.fs.onEdit = staged.Done
	for i := range int32(clients) {
		asking.Go(func() { m.ask("a", Queue{"t", i}, true) })
	}
	asking.Wait()
	if saves := m.fs.saves.Load(); saves > 2 {
		t.Errorf("%d saves, want the first and one for all others", saves)
	}
}
