// Package statefile keeps a broker's tables in JSON files that a power cut
// cannot empty.
//
// A File holds one state as JSON text in the form of Apache's broker. A small one
// is replaced as a whole by every change (segment.StateFile); a change of a large
// one is a line in a journal beside it, so that it costs what it says, and not
// what the table has. A Table puts a File behind rows that are read without a lock
// and changed by group commit.
//
// What a power cut leaves of a large state after each step:
//
//	line of a change written     F and the journal without it: the state before
//	line synced                  F and the journal: the state after. Save returns
//
// and when the journal has grown to half of F, or the broker stops:
//
//	line "whole" synced          as before
//	F replaced                   F alone, or F.bak and all lines before "whole"
//	F.journal renamed to .bak    F alone: nothing follows the line that names it
//	new F.journal made, synced   F alone, or F.bak and both journals
//
// So there are two ways to the newest state at any time, and damage to F or to a
// journal costs at most what only its lines said.
package statefile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

var (
	errDamaged = errors.New("damaged")
	errNotNow  = errors.New("the state is not to be written now")
)

// A File holds one state of type T as JSON text. T is a struct whose maps have the
// rows of a table: a change is a T with some of the rows, and those that are nil
// are removed. Its methods must not run at the same time.
type File[T any] struct {
	file    *segment.StateFile
	journal journal
	check   func(*T) error
	log     *slog.Logger

	small   int    // largest text that every change replaces
	size    int    // of the text
	sum     uint32 // of the text
	partial bool   // see Partial
	behind  bool   // the journal has changes that the text lacks
	foldAt  int64  // length of the journal at which the text is written anew
}

// smallText is that of some 1500 topics.
const smallText = 256 << 10

// New returns the File at path; it touches nothing. Check tells whether a
// decoded state is one: text such as "{}" decodes into every struct.
func New[T any](fsys segment.FS, path string, log *slog.Logger, check func(*T) error) *File[T] {
	return &File[T]{
		file: segment.NewStateFile(fsys, path), journal: journal{fs: fsys, path: path + ".journal"},
		check: check, log: log, small: smallText,
	}
}

// Load reads the last state that was saved, in strict JSON or in Apache's form
// with unquoted integer keys. Rows that were removed may be in it, as nil. It falls
// back to the backup when the file is missing or damaged, and logs that. A state
// that was never saved gives fs.ErrNotExist; when something is there and none of it
// is whole, the error names both files and what is wrong with each.
func (f *File[T]) Load() (*T, error) {
	var state *T
	found, fallback, err := f.file.Load(func(data []byte) error {
		loaded, err := f.decode(data)
		if err == nil {
			state = loaded
			f.holds(len(data), segment.Checksum(data))
		}
		return err
	})
	f.partial = fallback != nil
	switch {
	case err != nil:
		return nil, err
	case !found:
		return nil, fmt.Errorf("load %s: %w", f.file.Path(), fs.ErrNotExist)
	case fallback != nil:
		f.log.Warn("state loaded from its backup", "path", f.file.Path(), "err", fallback)
	}
	return state, f.replay(state)
}

// Partial reports whether the state from the last Load may lack changes that were saved: it came
// from the backup, or journal lines were lost. A truncated or missing journal is not detected.
func (f *File[T]) Partial() bool { return f.partial }

// replay makes the changes of the journal in state.
func (f *File[T]) replay(state *T) error {
	changes, lost, err := f.journal.open(f.sum)
	if err != nil {
		return err
	}
	if lost > 0 {
		f.partial = true
		f.log.Error("changes of a table are lost", "path", f.journal.path, "changes", lost)
	}
	for _, change := range changes {
		// What a row had is gone with its new text: the decoder makes rows anew.
		if err := protocol.Unmarshal(change, state); err != nil {
			return fmt.Errorf("load %s: %w", f.journal.path, err)
		}
	}
	f.behind, f.foldAt = len(changes) > 0, f.share()
	return nil
}

// LoadOrSetAside is Load for a table that is better begun anew than a reason not to
// start. When nothing of it is whole, the files stay beside it under names that end
// with .damaged and the time, that is logged, and lost is true. A state that was
// never saved, or was lost, is nil.
func (f *File[T]) LoadOrSetAside(now time.Time) (state *T, lost bool, err error) {
	state, err = f.Load()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, false, nil
	case errors.Is(err, segment.ErrStateLost):
		f.log.Error("table is lost and begins anew; its files are kept beside it", "path", f.file.Path(), "err", err)
		return nil, true, f.file.SetAside(fmt.Sprintf(".damaged-%d", now.UnixMilli()))
	}
	return state, false, err
}

func (f *File[T]) decode(data []byte) (*T, error) {
	text := bytes.TrimSpace(data)
	switch {
	case len(text) == 0:
		return nil, fmt.Errorf("%w: it is empty", errDamaged)
	case text[0] != '{':
		return nil, fmt.Errorf("%w: it begins with %q, not with an object", errDamaged, text[0])
	}
	state := new(T)
	if err := protocol.Unmarshal(text, state); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if err := f.check(state); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return state, nil
}

// Save makes a change durable; whole returns the state that has it, or nil when that must
// not be written now. When Save returns nil the new state survives a power cut; after an
// error a start finds the old or the new state.
func (f *File[T]) Save(change *T, whole func() *T) error {
	if f.TakesWhole() {
		return f.replace(whole())
	}
	err := f.note(change, whole)
	if segment.NoSpace(err) { // there is that of an old version
		return f.replace(whole())
	}
	return err
}

// TakesWhole tells whether the next Save writes the whole state, and no change.
func (f *File[T]) TakesWhole() bool { return f.size <= f.small || f.behind && f.journal.file == nil }

// note makes a change durable in the journal.
func (f *File[T]) note(change *T, whole func() *T) error {
	text, err := marshal(change)
	if err != nil {
		return fmt.Errorf("encode a change of %s: %w", f.file.Path(), err)
	}
	if f.journal.file == nil {
		if err := f.journal.begin(f.sum); err != nil {
			return err
		}
		f.foldAt = 0 // at once, so that this journal leads on from the backup
	}
	if err := f.journal.append(text); err != nil {
		return err
	}
	f.behind = true
	if f.journal.end >= f.foldAt {
		// The change is durable as it is.
		if err := f.fold(whole()); err != nil {
			f.log.Warn("table cannot be written whole; its journal grows", "path", f.file.Path(), "err", err)
		}
	}
	return nil
}

// Settle writes the state whole if only the journal has its last changes, so that
// the file alone is enough for another program.
func (f *File[T]) Settle(whole func() *T) error {
	switch {
	case !f.behind:
		return nil
	case f.journal.file == nil:
		return f.replace(whole())
	}
	return f.fold(whole())
}

// Rewrite makes a state durable by writing all of it, for a change too large for a line of the
// journal. The backup and the journals do not have that change until the file is written again.
func (f *File[T]) Rewrite(state *T) error {
	if !f.TakesWhole() && f.journal.file != nil {
		if err := f.fold(state); !segment.NoSpace(err) {
			return err
		}
	}
	return f.replace(state)
}

// replace writes the state without the help of a journal.
func (f *File[T]) replace(state *T) error {
	if state == nil {
		return fmt.Errorf("write %s: %w", f.file.Path(), errNotNow)
	}
	text, err := encode(state)
	if err != nil {
		return fmt.Errorf("encode %s: %w", f.file.Path(), err)
	}
	if err := f.file.SaveFrom(text.write); err != nil {
		return err
	}
	f.holds(text.size, text.sum)
	f.foldAt = f.share()
	return f.journal.remove()
}

// fold writes the state whole and begins a new journal. Should any of it fail, the
// journal goes on, whichever text the file has then.
func (f *File[T]) fold(state *T) error {
	if state == nil {
		return errNotNow
	}
	f.foldAt = f.journal.end + f.share()
	text, err := encode(state)
	if err != nil {
		return fmt.Errorf("encode %s: %w", f.file.Path(), err)
	}
	if err := f.journal.append(wholeLine(text.sum)); err != nil {
		return err
	}
	if err := f.file.SaveFrom(text.write); err != nil {
		return err
	}
	f.holds(text.size, text.sum)
	if err := f.journal.begin(f.sum); err != nil {
		return err
	}
	f.foldAt = f.share()
	return nil
}

// holds notes the text that the file has.
func (f *File[T]) holds(size int, sum uint32) {
	f.size, f.sum, f.behind = size, sum, false
}

// share is how much a journal may grow: by half of the text, so that a change is
// written three times at most, on average.
func (f *File[T]) share() int64 { return int64(max(f.size/2, f.small)) }
