package statefile

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// ErrReadOnly is the error of a change to a slave's copy of a table.
var ErrReadOnly = errors.New("this broker is a slave and cannot change its master's tables")

// copyAttempts is how often ReadCopy reads files that change meanwhile.
const copyAttempts = 5

// ReadCopy loads a state whose files replication may be changing, and writes nothing. It returns nil if
// the state was never saved.
//
// At every instant the files are as a power cut could leave them, which Load accepts. But Load reads
// them one after another, so its result counts only if no file was replaced meanwhile.
func ReadCopy[T any](fsys segment.FS, path string, check func(*T) error) (*T, error) {
	for range copyAttempts {
		before := stampsOf(fsys, path)
		f := New(fsys, path, slog.New(slog.DiscardHandler), check)
		state, err := f.Load()
		switch {
		case stampsOf(fsys, path) != before:
		case errors.Is(err, fs.ErrNotExist) && !f.Lost():
			return nil, nil
		default:
			return state, err
		}
	}
	return nil, fmt.Errorf("cannot load %s: it was replaced during each of %d attempts", path, copyAttempts)
}

// A stamp identifies a version of a file. It is zero for a missing file.
type stamp struct{ size, modified int64 }

// stampsOf leaves out the journal: appended lines do no harm, and replacing it replaces its backup too.
func stampsOf(fsys segment.FS, path string) (stamps [3]stamp) {
	for i, suffix := range [...]string{"", ".bak", ".journal.bak"} {
		if info, err := fsys.Stat(path + suffix); err == nil {
			stamps[i] = stamp{info.Size(), info.ModTime().UnixNano()}
		}
	}
	return stamps
}

// NewCopy returns an empty Table that only Replace changes. All other changes fail with ErrReadOnly.
func NewCopy[R, T any]() *Table[R, T] {
	return NewTable(protocol.DataVersion{}, nil, TableOptions[R, T]{})
}

// Replace sets all rows of a Table from NewCopy.
func (t *Table[R, T]) Replace(version protocol.DataVersion, rows map[string]*R) {
	t.rows.replace(version, t.untypedRows(rows))
}

// With returns a read-only Table that has the saved rows of t with some changes. It shares the others.
func (t *Table[R, T]) With(changes map[string]*R) *Table[R, T] {
	rows, saved := new(rowTable), t.rows.saved.Load()
	rows.init(saved.version, nil)
	rows.saved.Store(saved.with(t.untypedRows(changes), saved.version))
	return &Table[R, T]{rows, t.untypedRows, t.untypedEdit}
}
