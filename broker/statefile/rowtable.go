package statefile

import (
	"iter"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
)

// A rowTable implements Table. Lock order: the saver, mu.
type rowTable struct {
	// These come from TableOptions.
	file      *jsonFile // nil in a slave's copy
	form      func(protocol.DataVersion, iter.Seq2[string, any]) any
	onSaved   func()
	now       func() time.Time
	suspended func() error

	saver     *state.Saver
	saved     atomic.Pointer[tree]
	saveBegan atomic.Pointer[time.Time] // nil while no save runs

	mu     sync.Mutex
	staged *tree        // saved plus the changes not yet saved; only editors see it
	queued rowChanges   // for the next save
	latest *state.Batch // of the newest change; nil if there is none, or it was undone
}

// An editor returns the changes to make to the newest state.
type editor func(now *tree) (rowChanges, error)

func (t *rowTable) init(version protocol.DataVersion, rows rowChanges) {
	t.saver = state.NewSaver(state.SaverOptions{Save: t.save})
	t.replace(version, rows)
	t.staged, t.queued = t.saved.Load(), rowChanges{}
}

func (t *rowTable) replace(version protocol.DataVersion, rows rowChanges) {
	t.saved.Store(new(tree).with(rows, version))
}

func (t *rowTable) change(edit editor) error {
	b, err := t.stage(edit)
	if b == nil {
		return err
	}
	return b.Flush()
}

// stage applies edit and returns the batch that its caller must wait for, if any.
func (t *rowTable) stage(edit editor) (*state.Batch, error) {
	if t.file == nil {
		return nil, ErrReadOnly
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	rows, err := edit(t.staged)
	if err != nil {
		return nil, err
	}
	if len(rows) > 0 {
		maps.Copy(t.queued, rows)
		t.staged = t.staged.with(rows, t.staged.version.Next(t.now().UnixMilli()))
		t.latest = t.saver.Changed()
	}
	return t.latest, nil
}

// save makes all staged changes durable, and then visible. Only the saver calls it.
func (t *rowTable) save() error {
	t.mu.Lock()
	t.saver.Include()
	next, rows := t.staged, t.queued
	t.queued = rowChanges{}
	t.mu.Unlock()

	t.saveBegan.Store(new(time.Now()))
	err := t.file.save(t.form(next.version, maps.All(rows)), func() any { return t.whole(next) })
	t.saveBegan.Store(nil)
	if err != nil {
		t.undo()
		return err
	}
	t.saved.Store(next)
	if t.onSaved != nil {
		t.onSaved()
	}
	return nil
}

// undo takes back the changes of a failed save. Those staged on top of them meanwhile fail too.
func (t *rowTable) undo() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.saver.Include()
	t.staged, t.queued, t.latest = t.saved.Load(), rowChanges{}, nil
}

func (t *rowTable) whole(v *tree) any {
	return t.form(v.version, func(yield func(string, any) bool) { v.since(new(tree), yield) })
}

func (t *rowTable) settle() error {
	t.mu.Lock()
	latest := t.latest
	t.mu.Unlock()
	if latest != nil {
		_ = latest.Flush() // its caller may have stopped waiting; a failure undoes it
	}
	t.saver.Lock()
	defer t.saver.Unlock()
	return t.file.settle(func() any { return t.whole(t.saved.Load()) })
}
