// Package tombstones remembers which topics were deleted, and where in the log: queues that
// are rebuilt from it must not bring older records back. A deletion costs a line, however
// many there were before:
//
//	<dir>/deleted.json   all of them, as of when the journal was emptied last
//	<dir>/deleted.log    those since
//
// What a power cut leaves of a deletion after each step:
//
//	line written, synced      the deletion, once it is whole
//	deleted.json replaced     the same twice: the later offset counts
//	deleted.log emptied       the same
package tombstones

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// WholeFile and JournalFile are their names in a store's directory.
	WholeFile   = "deleted.json"
	JournalFile = "deleted.log"
)

// Files returns the names of all files that may hold tombstones.
func Files() []string {
	return []string{JournalFile, WholeFile + ".old", WholeFile + ".tmp", WholeFile + ".bak", WholeFile}
}

// Write durably saves the tombstones of a directory that has none.
func Write(fsys segment.FS, dir string, at map[string]int64) error {
	if len(at) == 0 {
		return nil
	}
	f := New(fsys, dir)
	maps.Copy(f.at, at)
	return f.save(0)
}

// smallJournal is how long a journal grows in any case.
var smallJournal int64 = 64 << 10

// A File is both files of a store. It is not safe for concurrent use.
type File struct {
	file    *state.File
	journal *state.Journal
	at      map[string]int64 // log offsets from which the records of a topic count
	whole   int64            // length of the snapshot's text
}

// table is the text of deleted.json, and of each line of the journal.
type table struct {
	Deleted map[string]int64 `json:"deleted"`
}

// New returns the File of a directory; nothing is read yet.
func New(fsys segment.FS, dir string) *File {
	f := &File{
		file: state.NewFile(fsys, filepath.Join(dir, WholeFile), nil), journal: state.NewJournal(fsys, filepath.Join(dir, JournalFile)),
		at: map[string]int64{},
	}
	f.file.Replay = f.replay
	return f
}

// Load reads what was buried, and sets damaged files aside. The error says what is not known any more; it wraps
// segment.ErrStateLost where only the journal is left, and that the File can go on with.
// warning tells of less: a backup that stood in, or damaged lines.
func (f *File) Load() (warning, err error) {
	found, err := f.file.Load(f.parse)
	loss := f.file.Loss()
	if err != nil || loss == nil {
		return f.file.Backup(), err
	}
	if !found && !errors.Is(loss, errDamagedLines) {
		return nil, fmt.Errorf("%w: %s: %s", segment.ErrStateLost, WholeFile, loss.Error())
	}
	return loss, nil
}

var errDamagedLines = errors.New("damaged lines in " + JournalFile)

func (f *File) parse(text []byte) error {
	f.whole = int64(len(text))
	return f.merge(text)
}

// replay adds what the journal has.
func (f *File) replay(bool) (changes int, damage, err error) {
	lines, _, err := f.journal.Read()
	for _, line := range lines {
		if f.merge(line) == nil {
			changes++
		} else {
			damage = errDamagedLines
		}
	}
	return changes, damage, err
}

func (f *File) merge(text []byte) error {
	var t table
	if err := json.Unmarshal(text, &t); err != nil {
		return err
	}
	for topic, at := range t.Deleted {
		f.at[topic] = max(f.at[topic], at)
	}
	return nil
}

// readOnlyFS is enough to read a File.
type readOnlyFS struct {
	segment.FS
	readFile func(path string) ([]byte, error)
}

func (f readOnlyFS) ReadFile(path string) ([]byte, error) { return f.readFile(path) }

// Read returns what a store that does not run has buried.
func Read(readFile func(path string) ([]byte, error), dir string) (map[string]int64, error) {
	f := New(readOnlyFS{readFile: readFile}, dir)
	_, err := f.file.Read(f.parse)
	if err = cmp.Or(err, f.file.Loss()); err != nil {
		err = fmt.Errorf("read %s: %w", f.file.Path(), err)
	}
	return f.at, err
}

// At is the log offset from which the records of a topic count, 0 for all.
func (f *File) At(topic string) int64 { return f.at[topic] }

// All are the offsets of all topics that were deleted. The map is the File's own.
func (f *File) All() map[string]int64 { return f.at }

// Bury notes, durably, that the records of a topic before a log offset are dead. base is
// where the log begins: below it there is nothing left to hide.
func (f *File) Bury(topic string, at, base int64) error {
	text, err := json.Marshal(table{map[string]int64{topic: at}})
	if err != nil {
		return err
	}
	before, known := f.at[topic]
	f.at[topic] = at
	if f.file.Append(f.journal, text) == nil {
		if f.journal.Size() > max(f.whole/2, smallJournal) {
			_ = f.replace(base) // the journal has it; the next one tries again
		}
		return nil
	}
	// There is room for the whole file where there is none for a line.
	if err = f.save(base); err == nil {
		_ = f.journal.Clear() // what it has, the other one has, too
		return nil
	}
	if f.at[topic] = before; !known {
		delete(f.at, topic)
	}
	return err
}

// Forget drops what is below the log's begin.
func (f *File) Forget(base int64) error {
	for _, at := range f.at {
		if at <= base {
			return f.replace(base)
		}
	}
	return nil
}

// Bound follows a log that has lost its end: what is appended from there on belongs to the
// new life of a topic. The journal says otherwise until it is empty.
func (f *File) Bound(end, base int64) (topics []string, err error) {
	for topic, at := range f.at {
		if at > end {
			f.at[topic] = end
			topics = append(topics, topic)
		}
	}
	if len(topics) == 0 {
		return nil, nil
	}
	return topics, f.replace(base)
}

// Drop durably removes the tombstones of some topics. A power cut may leave those that the journal has.
func (f *File) Drop(topics []string, base int64) error {
	for _, topic := range topics {
		delete(f.at, topic)
	}
	return f.replace(base)
}

func (f *File) replace(base int64) error {
	if err := f.save(base); err != nil {
		return err
	}
	return f.journal.Clear()
}

func (f *File) save(base int64) error {
	for topic, at := range f.at {
		if at <= base {
			delete(f.at, topic)
		}
	}
	data, err := json.Marshal(table{f.at})
	if err != nil {
		return err
	}
	if err := f.file.Save(state.Bytes(data)); err != nil {
		return err
	}
	f.whole = int64(len(data))
	return nil
}

// Close lets go of the journal.
func (f *File) Close() error {
	f.journal.Close()
	return nil
}
