// Package statefile keeps a broker's tables in JSON files that Apache's broker can read.
//
// A File holds one state of a Go type; internal/storage/state saves and verifies it. A Table puts a File behind rows
// that are read without a lock and changed by group commit.
//
// The generic types only convert to and from jsonFile, rowTable and tree, which have no type parameters. Go compiles
// every method of a generic type again in each package that reaches it through imported types.
package statefile

import (
	"io"
	"log/slog"
	"time"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// A File holds one state of type T as JSON text. T is a struct whose maps have the
// rows of a table: a change is a T with some of the rows, and those that are nil
// are removed. Its methods must not run at the same time.
type File[T any] jsonFile

// A Streamer is a state that writes its own JSON text in pieces, so that a File never holds all of it
// in memory. The text must have no line ends, and must be the same on each call during a save.
type Streamer interface {
	StreamJSON(w io.Writer) error
}

// New returns the File at path; it touches nothing. Check tells whether a
// decoded state is one: text such as "{}" decodes into every struct.
func New[T any](fsys segment.FS, path string, log *slog.Logger, check func(*T) error) *File[T] {
	return &File[T]{file: state.NewJournaled(fsys, path, log), decode: func(text []byte) (any, error) {
		loaded := new(T)
		if err := protocol.Unmarshal(text, loaded); err != nil {
			return nil, err
		}
		return loaded, check(loaded)
	}}
}

// Load reads the last state that was saved, in strict JSON or in Apache's form
// with unquoted integer keys. Rows that were removed may be in it, as nil. It falls
// back to the backup when the file is missing or damaged, and changes no file. A state
// that was never saved gives fs.ErrNotExist; when something is there and none of it
// is whole, the error names both files and what is wrong with each.
func (f *File[T]) Load() (*T, error) {
	content, err := (*jsonFile)(f).load()
	loaded, _ := content.(*T)
	return loaded, err
}

// LoadOrSetAside is Load for a table whose loss must not prevent a start. It logs a loss, and
// reports it to the file's store. Damaged files stay beside it under names that end with .damaged and the time.
// A state that was never saved is nil. So is one of which nothing is left, and lost is then true.
func (f *File[T]) LoadOrSetAside(now time.Time) (loaded *T, lost bool, err error) {
	content, err := (*jsonFile)(f).loadOrSetAside(now)
	loaded, _ = content.(*T)
	return loaded, loaded == nil && f.Lost(), err
}

// Lost reports whether the last load is known to lack changes that were saved.
func (f *File[T]) Lost() bool { return f.file.File().Loss() != nil }

// Partial reports whether the last load is Lost or came from the backup.
func (f *File[T]) Partial() bool { return f.Lost() || f.file.File().Backup() != nil }

// Save makes a change durable; whole returns the state that has it, or nil when that must
// not be written now. When Save returns nil the new state survives a power cut; after an
// error a start finds the old or the new state.
func (f *File[T]) Save(change *T, whole func() *T) error {
	return (*jsonFile)(f).save(change, func() any { return whole() })
}

// TakesWhole tells whether the next Save writes the whole state, and no change.
func (f *File[T]) TakesWhole() bool { return f.file.TakesWhole() }

// Settle writes the state whole if only the journal has its last changes, so that
// the file alone is enough for another program.
func (f *File[T]) Settle(whole func() *T) error {
	return (*jsonFile)(f).settle(func() any { return whole() })
}

// Rewrite makes a state durable by writing all of it, for a change too large for a line of the
// journal. The backup and the journals do not have that change until the file is written again.
func (f *File[T]) Rewrite(whole *T) error { return f.file.Rewrite(encode(whole)) }
