package statefile

import (
	"iter"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// A Table is a File of named rows that are read without a lock and never change:
// another row takes the place of one. A change is visible, and is confirmed to
// whoever made it, only once it is saved. Changes made while a save is under way
// share the next one. All methods may be called at any time from any goroutine.
type Table[R, T any] struct {
	o     TableOptions[R, T]
	saved atomic.Pointer[View[R]]

	mu     sync.Mutex
	staged *View[R]  // saved plus the changes not yet saved; never handed out
	latest *batch[R] // of the newest change

	saving    sync.Mutex                // held over a save; taken before mu
	saveBegan atomic.Pointer[time.Time] // nil while no save runs
}

// TableOptions are what a Table does not know about its rows.
type TableOptions[R, T any] struct {
	File *File[T] // loaded; the Table has it to itself
	// Form puts rows into the form of the file; nil are removed.
	Form func(version protocol.DataVersion, rows iter.Seq2[string, *R]) *T
	// Saved (may be nil) is called when changes are saved and visible. It must not
	// wait and must not change the Table.
	Saved func()
	Now   func() time.Time // wall clock for versions
	// Suspended (may be nil) is set if saves wait for slaves. It returns an error while too few are in sync.
	Suspended func() error
}

// batch is a set of changes that one save makes durable.
type batch[R any] struct {
	rows  map[string]*R
	taken bool // a save has begun; later changes go into the next batch (mu)
	done  bool // (saving)
	err   error

	finished chan struct{} // closed when done is set
	saver    sync.Once     // starts a goroutine that saves the batch
}

func emptyBatch[R any]() *batch[R] {
	b := &batch[R]{taken: true, finished: make(chan struct{})}
	b.finish(nil)
	return b
}

func (b *batch[R]) finish(err error) {
	b.done, b.rows, b.err = true, nil, err
	close(b.finished)
}

// NewTable returns a Table that has the rows that the file was loaded with.
func NewTable[R, T any](version protocol.DataVersion, rows map[string]*R, o TableOptions[R, T]) *Table[R, T] {
	t := &Table[R, T]{o: o, latest: emptyBatch[R]()}
	t.staged = new(View[R]).with(rows, version)
	t.saved.Store(t.staged)
	return t
}

// View returns the newest saved state.
func (t *Table[R, T]) View() *View[R] { return t.saved.Load() }

// Change asks edit what to change of the newest state, saved or not, and returns
// when that is saved: rows to set, and nil for those to remove. When edit changes
// nothing, Change still waits for the changes that it saw, so that nobody acts on a
// state that a crash would take back.
//
// When a save fails, all changes that are not yet saved are undone and get its
// error.
func (t *Table[R, T]) Change(edit func(now *View[R]) (map[string]*R, error)) error {
	b, err := t.stage(edit)
	if err != nil {
		return err
	}
	t.save(b)
	return b.err
}

// save returns when b is done.
func (t *Table[R, T]) save(b *batch[R]) {
	t.saving.Lock()
	defer t.saving.Unlock()
	if !b.done {
		t.saveLocked(b)
	}
}

// stage applies edit and returns the batch that its caller must see through.
func (t *Table[R, T]) stage(edit func(*View[R]) (map[string]*R, error)) (*batch[R], error) {
	if t.o.File == nil {
		return nil, ErrReadOnly
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	rows, err := edit(t.staged)
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return t.latest, nil
	}
	if t.latest.taken {
		t.latest = &batch[R]{rows: make(map[string]*R, len(rows)), finished: make(chan struct{})}
	}
	maps.Copy(t.latest.rows, rows)
	t.staged = t.staged.with(rows, t.staged.version.Next(t.o.Now().UnixMilli()))
	return t.latest, nil
}

// saveLocked saves and publishes everything staged. The caller holds saving and
// has found b undone, so b is the latest batch and nobody has taken it.
func (t *Table[R, T]) saveLocked(b *batch[R]) {
	t.mu.Lock()
	b.taken = true
	next := t.staged
	t.mu.Unlock()

	began := time.Now()
	t.saveBegan.Store(&began)
	err := t.o.File.Save(t.o.Form(next.version, maps.All(b.rows)), func() *T { return t.form(next) })
	t.saveBegan.Store(nil)
	defer b.finish(err)
	if err != nil {
		t.undoLocked(b, err)
		return
	}
	t.saved.Store(next)
	if t.o.Saved != nil {
		t.o.Saved()
	}
}

func (t *Table[R, T]) form(v *View[R]) *T { return t.o.Form(v.version, v.All()) }

// undoLocked takes back what is staged after the save of b failed, and with it
// what was staged on top of b meanwhile.
func (t *Table[R, T]) undoLocked(b *batch[R], err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.staged = t.saved.Load()
	if t.latest != b {
		t.latest.taken = true
		t.latest.finish(err)
	}
	t.latest = emptyBatch[R]()
}

// Settle leaves the table in its file alone, see File.Settle: for the end of a
// process.
func (t *Table[R, T]) Settle() error {
	t.mu.Lock()
	latest := t.latest
	t.mu.Unlock()
	t.save(latest) // its caller may have stopped waiting
	t.saving.Lock()
	defer t.saving.Unlock()
	return t.o.File.Settle(func() *T { return t.form(t.saved.Load()) })
}
