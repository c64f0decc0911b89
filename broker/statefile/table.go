package statefile

import (
	"iter"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// A Table is a File of named rows that are read without a lock and never change:
// another row takes the place of one. A change is visible, and is confirmed to
// whoever made it, only once it is saved. Changes made while a save is under way
// share the next one. All methods may be called at any time from any goroutine.
type Table[R, T any] struct {
	rows *rowTable
	// NewTable sets these conversions, so that only its caller compiles them.
	untypedRows func(map[string]*R) rowChanges
	untypedEdit func(func(*View[R]) (map[string]*R, error)) editor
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

// NewTable returns a Table that has the rows that the file was loaded with.
func NewTable[R, T any](version protocol.DataVersion, rows map[string]*R, o TableOptions[R, T]) *Table[R, T] {
	form := func(version protocol.DataVersion, rows iter.Seq2[string, any]) any {
		return o.Form(version, func(yield func(string, *R) bool) {
			rows(func(name string, row any) bool {
				typed, _ := row.(*R)
				return yield(name, typed)
			})
		})
	}
	t := &rowTable{file: (*jsonFile)(o.File), form: form, onSaved: o.Saved, now: o.Now, suspended: o.Suspended}
	t.init(version, untypedRows(rows))
	return &Table[R, T]{t, untypedRows[R], untypedEdit[R]}
}

func untypedRows[R any](rows map[string]*R) rowChanges {
	untyped := make(rowChanges, len(rows))
	for name, row := range rows {
		if row == nil {
			untyped[name] = nil
		} else {
			untyped[name] = row
		}
	}
	return untyped
}

func untypedEdit[R any](edit func(*View[R]) (map[string]*R, error)) editor {
	return func(now *tree) (rowChanges, error) {
		rows, err := edit((*View[R])(now))
		return untypedRows(rows), err
	}
}

// View returns the newest saved state.
func (t *Table[R, T]) View() *View[R] { return (*View[R])(t.rows.saved.Load()) }

// Change asks edit what to change of the newest state, saved or not, and returns
// when that is saved: rows to set, and nil for those to remove. When edit changes
// nothing, Change still waits for the changes that it saw, so that nobody acts on a
// state that a crash would take back.
//
// When a save fails, all changes that are not yet saved are undone and get its
// error.
func (t *Table[R, T]) Change(edit func(now *View[R]) (map[string]*R, error)) error {
	return t.rows.change(t.untypedEdit(edit))
}

// Settle leaves the table in its file alone, see File.Settle: for the end of a
// process.
func (t *Table[R, T]) Settle() error { return t.rows.settle() }
