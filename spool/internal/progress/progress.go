// Package progress records how far cursors have moved since they were saved. Its file is never synced: it survives
// the process in the page cache, and a power cut leaves any mixture of old, new and torn entries.
//
// Each entry therefore stands alone. It names the last save of the cursors by its sequence number, and is current
// with that save and the next, which may have read the cursors before the move. Any later save includes the move.
package progress

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/spool/segment"
)

// FileName is the name of the file in a store's directory.
const FileName = "cursors.progress"

// An Entry says that a cursor has passed the messages in [From, To).
type Entry struct {
	Cursor   uint64 // a hash of its identity
	Sequence int64  // of the last save
	From, To int64
	Last     uint64 // a hash of the record at To - 1
}

// A slot has an Entry and its checksum. Its size divides that of a page, because a kill can end a write between pages.
const entryBytes, slotBytes = 40, 64

func (e Entry) encode() []byte {
	b, _ := binary.Append(make([]byte, 0, slotBytes), binary.BigEndian, e) // its size is fixed
	return binary.BigEndian.AppendUint64(b, xxhash.Sum64(b))[:slotBytes]
}

func decode(b []byte) (e Entry, ok bool) {
	if len(b) < slotBytes || binary.BigEndian.Uint64(b[entryBytes:]) != xxhash.Sum64(b[:entryBytes]) {
		return Entry{}, false
	}
	_, err := binary.Decode(b, binary.BigEndian, &e)
	return e, err == nil
}

type slot struct {
	Entry
	at int64 // in the file
}

// A File has a slot for each cursor with a current entry. Its methods may be called concurrently.
type File struct {
	fs   segment.FS
	path string

	mu       longlock.Mutex
	file     segment.File // nil before the first Put
	sequence int64
	slots    map[uint64]slot // by Entry.Cursor
	free     []int64         // positions of the other slots
}

// Open reads the entries that are current with a save. An unreadable file has none.
func Open(fsys segment.FS, path string, sequence int64) *File {
	f := &File{fs: fsys, path: path, sequence: sequence, slots: map[uint64]slot{}}
	data, _ := fsys.ReadFile(path)
	for b := range slices.Chunk(data, slotBytes) {
		e, ok := decode(b)
		_, known := f.slots[e.Cursor]
		switch {
		case ok && e.Sequence > sequence: // the cursors are from a backup, and will use that number again
			_ = fsys.Remove(path) // Entry.Last still keeps new messages from being skipped
			f.slots, f.free = map[uint64]slot{}, nil
			return f
		case ok && !known && f.current(e):
			f.slots[e.Cursor] = slot{e, f.size()}
		default:
			f.free = append(f.free, f.size())
		}
	}
	return f
}

func (f *File) current(e Entry) bool { return e.Sequence >= f.sequence-1 }

func (f *File) size() int64 { return int64(len(f.slots)+len(f.free)) * slotBytes }

// Sequence returns the number of the last save.
func (f *File) Sequence() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sequence
}

// Saved records that a save is durable, and frees the slots that it has made obsolete.
func (f *File) Saved(sequence int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sequence = sequence
	kept := map[uint64]slot{} // an emptied map keeps its memory
	for cursor, s := range f.slots {
		if f.current(s.Entry) {
			kept[cursor] = s
		} else {
			f.free = append(f.free, s.at)
		}
	}
	f.slots = kept
}

// Get returns the current entry of a cursor.
func (f *File) Get(cursor uint64) (e Entry, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s, ok := f.slots[cursor]
	return s.Entry, ok && f.current(s.Entry)
}

// Put replaces the entry of a cursor.
func (f *File) Put(e Entry) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := f.open()
	if err != nil {
		return err
	}
	s, known := f.slots[e.Cursor]
	switch last := len(f.free) - 1; {
	case known:
	case last >= 0:
		s.at, f.free = f.free[last], f.free[:last]
	default:
		s.at = f.size()
	}
	f.slots[e.Cursor] = slot{e, s.at}
	_, err = f.file.WriteAt(e.encode(), s.at)
	return err
}

func (f *File) open() error {
	if f.file != nil {
		return nil
	}
	file, err := f.fs.Open(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = f.fs.Create(f.path)
	}
	if err == nil {
		f.file = file
	}
	return err
}

// Close closes the file. No other call may run at the same time.
func (f *File) Close() {
	if f.file != nil {
		_ = f.file.Close() // nothing relies on its content
	}
}
