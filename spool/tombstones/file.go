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
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"syscall"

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
	fs   segment.FS
	dir  string
	file *segment.StateFile
	at   map[string]int64 // log offsets from which the records of a topic count

	journal segment.File // nil until it is written to
	end     int64        // of its last line
	whole   int64        // length of the other file's text
}

// table is the text of deleted.json, and of each line of the journal.
type table struct {
	Deleted map[string]int64 `json:"deleted"`
}

// New returns the File of a directory; nothing is read yet.
func New(fsys segment.FS, dir string) *File {
	return &File{fs: fsys, dir: dir, file: segment.NewStateFile(fsys, filepath.Join(dir, WholeFile)), at: map[string]int64{}}
}

// Load reads what was buried. The error says what is not known any more; it wraps
// segment.ErrStateLost where only the journal is left, and that the File can go on with.
// warning tells of less: a backup that stood in, or damaged lines.
func (f *File) Load() (warning, err error) {
	_, warning, err = f.file.Load(func(text []byte) error {
		clear(f.at)
		f.whole = int64(len(text))
		return f.merge(text, segment.DecodeState)
	})
	if err != nil && !errors.Is(err, segment.ErrStateLost) {
		return nil, err
	}
	damaged, readErr := f.replay(f.fs.ReadFile)
	if errors.Is(readErr, syscall.EIO) { // what it says must not come back later
		damaged, readErr = readErr, f.fs.Remove(filepath.Join(f.dir, JournalFile))
	}
	if readErr != nil {
		return nil, readErr
	}
	return errors.Join(warning, damaged), err
}

// replay adds what the journal has.
func (f *File) replay(readFile func(string) ([]byte, error)) (damaged, err error) {
	path := filepath.Join(f.dir, JournalFile)
	data, err := readFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	lines, end := segment.DecodeLines(data)
	for _, line := range lines {
		if line == nil || f.merge(line, json.Unmarshal) != nil {
			damaged = fmt.Errorf("damaged lines in %s", path)
		}
	}
	f.end = end
	return damaged, nil
}

func (f *File) merge(text []byte, decode func([]byte, any) error) error {
	var t table
	if err := decode(text, &t); err != nil {
		return err
	}
	for topic, at := range t.Deleted {
		f.at[topic] = max(f.at[topic], at)
	}
	return nil
}

// Read returns what a store that does not run has buried.
func Read(readFile func(path string) ([]byte, error), dir string) (map[string]int64, error) {
	f := &File{dir: dir, at: map[string]int64{}}
	path := filepath.Join(dir, WholeFile)
	text, err := readFile(path)
	if errors.Is(err, fs.ErrNotExist) { // as a power cut in the middle of replacing it leaves it
		text, err = readFile(path + ".bak")
	}
	if err == nil {
		err = f.merge(text, segment.DecodeState)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	damaged, err := f.replay(readFile)
	return f.at, errors.Join(damaged, err)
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
	if f.note(text) == nil {
		if f.end > max(f.whole/2, smallJournal) {
			_ = f.Settle(base) // the journal has it; the next one tries again
		}
		return nil
	}
	// There is room for the whole file where there is none for a line.
	if err = f.save(base); err == nil {
		_ = f.empty() // what it has, the other one has, too
		return nil
	}
	if f.at[topic] = before; !known {
		delete(f.at, topic)
	}
	return err
}

// note makes one more line durable.
func (f *File) note(text []byte) error {
	if err := f.open(); err != nil {
		return err
	}
	line := segment.AppendLine(nil, text)
	if _, err := f.journal.WriteAt(line, f.end); err != nil {
		return err
	}
	if err := f.journal.Sync(); err != nil {
		return err
	}
	f.end += int64(len(line))
	return nil
}

func (f *File) open() (err error) {
	if f.journal != nil {
		return nil
	}
	path := filepath.Join(f.dir, JournalFile)
	if f.journal, err = f.fs.Open(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if f.journal, err = f.fs.Create(path); err != nil {
		return err
	}
	if err = f.fs.SyncDir(f.dir); err != nil {
		err = errors.Join(err, f.journal.Close())
		f.journal = nil
	}
	return err
}

// Settle leaves everything in deleted.json alone, without what the log does not have any
// more.
func (f *File) Settle(base int64) error {
	if f.end == 0 {
		return nil
	}
	return f.replace(base)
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
	return f.empty()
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
	text := segment.EncodeState(data)
	if err := f.file.Save(text); err != nil {
		return err
	}
	f.whole = int64(len(text))
	return nil
}

func (f *File) empty() error {
	if f.end == 0 && f.journal == nil {
		return nil
	}
	err := f.open()
	if err == nil {
		err = f.journal.Truncate(0)
	}
	if err == nil {
		err = f.journal.Sync()
	}
	if err != nil {
		return fmt.Errorf("empty %s: %w", JournalFile, err)
	}
	f.end = 0
	return nil
}

// Close lets go of the journal.
func (f *File) Close() error {
	if f.journal == nil {
		return nil
	}
	err := f.journal.Close()
	f.journal = nil
	return err
}
