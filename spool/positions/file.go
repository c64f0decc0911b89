// Package positions remembers how far named readers are in the queues of a store. They
// move all the time, so what is written for a move is one page in its place:
//
//	<dir>/cursors.json   the readers, and where they were when one came or went;
//	                     RocketMQ's broker has no such file
//	<dir>/cursors.at     where they are since
//
// What a power cut leaves of a move: the position before, or that after it.
package positions

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// A Position is where a reader is in one queue.
type Position struct {
	Name   string `json:"name"`
	Topic  string `json:"topic"`
	Queue  int32  `json:"queue"`
	Offset int64  `json:"offset"` // next message to be read
	// Since is the log offset at which the topic was deleted last, 0 for never: a
	// position from before says nothing of its new messages.
	Since int64 `json:"since,omitempty"`
}

// same tells whether two are of one reader in one queue.
func (p *Position) same(o *Position) bool {
	return p.Name == o.Name && p.Topic == o.Topic && p.Queue == o.Queue && p.Since == o.Since
}

// A List is a sequence of positions that never changes. It lets a caller with many readers save
// them without a copy.
type List interface {
	Len() int
	At(i int) Position
}

type sliceList []Position

func (l sliceList) Len() int          { return len(l) }
func (l sliceList) At(i int) Position { return l[i] }

func collect(l List) []Position {
	at := slices.Grow([]Position(nil), l.Len())
	for i := range l.Len() {
		at = append(at, l.At(i))
	}
	return at
}

// sameReaders reports whether two lists differ in nothing but offsets.
func sameReaders(a, b List) bool {
	if a.Len() != b.Len() {
		return false
	}
	for i := range a.Len() {
		if p, q := a.At(i), b.At(i); !p.same(&q) {
			return false
		}
	}
	return true
}

const (
	listFile = "cursors.json"
	// MovesFile has the moves, in a store's directory.
	MovesFile = "cursors.at"
)

type list struct {
	Cursors []Position `json:"cursors"`
	// Sequence is above that of all moves before: no two lists are the same text.
	Sequence int64 `json:"sequence"`
}

// A File is both files of a store. It is not safe for concurrent use.
type File struct {
	fs     segment.FS
	dir    string
	list   *state.File
	listed List   // what the list has
	sum    uint32 // that the moves refer to; of the list's text
	moves  moves
}

// Open reads the positions in dir. lost tells that there were some, in files that make
// no sense any more and have been set aside; backup, that the list is an older one, and why.
func Open(fsys segment.FS, dir string) (f *File, at []Position, backup, lost, err error) {
	f = &File{fs: fsys, dir: dir, listed: sliceList{}, list: state.NewFile(fsys, filepath.Join(dir, listFile), nil)}
	f.moves.tracker = state.Track(fsys, filepath.Join(dir, MovesFile), nil)
	found, err := f.list.Load(f.decode)
	if !found {
		f.listed, lost = sliceList{}, f.list.Loss()
	}
	if err != nil {
		return f, nil, nil, nil, err
	}
	backup = f.list.Backup()
	at, err = f.moved(fsys.ReadFile)
	if errors.Is(err, syscall.EIO) {
		at, backup, err = collect(f.listed), fmt.Errorf("%w: %w", ErrMovesLost, err), nil
	}
	if err != nil {
		return f, nil, nil, nil, err
	}
	if f.list.Loss() != nil {
		err = state.Forget(f.moves.tracker) // one problem is enough
	} else if found {
		f.moves.tracker.Check(f.moves.sequence)
	}
	if !found || backup != nil || f.list.Loss() != nil {
		// There may be moves of a later list, which the next one must not be the same as.
		f.moves.sequence += rand.Int64N(1 << 40)
	}
	return f, at, backup, lost, err
}

// ErrMovesLost tells that the device does not give the moves since the list was written.
// The caller has to set MovesFile aside.
var ErrMovesLost = errors.New("moves are lost")

// Files are the names of the files in a store's directory.
func Files() []string { return []string{listFile, listFile + ".bak", MovesFile} }

// Read returns the positions in dir by means of a function that reads files.
func Read(readFile func(path string) ([]byte, error), dir string) ([]Position, error) {
	return (&File{dir: dir}).read(readFile)
}

func (f *File) read(readFile func(path string) ([]byte, error)) ([]Position, error) {
	dir := f.dir
	text, err := readFile(filepath.Join(dir, listFile))
	if errors.Is(err, fs.ErrNotExist) { // as a power cut in the middle of replacing it leaves it
		text, err = readFile(filepath.Join(dir, listFile+".bak"))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = f.decode(text)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Join(dir, listFile), err)
	}
	return f.moved(readFile)
}

func (f *File) decode(text []byte) error {
	var l list
	err := segment.DecodeState(text, &l)
	f.listed, f.sum = sliceList(l.Cursors), checksum(text)
	f.moves.sequence = l.Sequence
	return err
}

// moved returns the positions of the list, moved on by what was noted since.
func (f *File) moved(readFile func(string) ([]byte, error)) ([]Position, error) {
	data, err := readFile(filepath.Join(f.dir, MovesFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read moves of cursors: %w", err)
	}
	at := collect(f.listed)
	for i, offset := range f.moves.decode(data, f.sum, len(at)) {
		at[i].Offset = offset // which is lower where a log lost its end
	}
	return at, nil
}

// Save makes positions durable. When there is no room for a reader that is new, those of
// the others are durable nevertheless. The File keeps at.
func (f *File) Save(at List) error {
	if at.Len() > 0 && sameReaders(at, f.listed) {
		return f.move(at)
	}
	err := f.replaceList(at)
	if segment.NoSpace(err) && f.listed.Len() > 0 {
		return errors.Join(err, f.move(f.amongListed(at)))
	}
	return err
}

// move saves new offsets of the listed readers.
func (f *File) move(at List) error {
	err := f.moves.save(f.fs, filepath.Join(f.dir, MovesFile), f.sum, at)
	if err == nil {
		f.listed = at // releases the copy that Open has read
	}
	return err
}

// amongListed returns what the list has, with the offsets of at.
func (f *File) amongListed(at List) sliceList {
	offsets := make(map[Position]int64, at.Len())
	for i := range at.Len() {
		p := at.At(i)
		offset := p.Offset
		p.Offset = 0
		offsets[p] = offset
	}
	listed := collect(f.listed)
	for i, p := range listed {
		p.Offset = 0
		if offset, ok := offsets[p]; ok {
			listed[i].Offset = offset
		}
	}
	return listed
}

// replaceList makes positions durable in a new list.
func (f *File) replaceList(at List) error {
	f.moves.sequence++
	next, err := f.list.Next(func(w io.Writer) error { return writeList(w, at, f.moves.sequence) })
	if err != nil {
		return err
	}
	sum := crc32.NewIEEE()
	if err := next.Content(sum); err != nil {
		return err
	}
	if err := f.list.Commit(next); err != nil {
		if !segment.NoSpace(err) {
			f.listed = sliceList{} // it may be this one or that before: moves are of neither
		}
		return err
	}
	f.listed, f.sum = at, sum.Sum32()
	return nil
}

// writeList writes a list's JSON object, one position at a time.
func writeList(w io.Writer, at List, sequence int64) error {
	text := bytes.NewBufferString(`{"cursors":[`)
	encoder := json.NewEncoder(text)
	var p Position
	for i := range at.Len() {
		if p = at.At(i); i > 0 {
			text.WriteByte(',')
		}
		if err := encoder.Encode(&p); err != nil {
			return err
		}
		text.Truncate(text.Len() - 1) // the line end
		if _, err := text.WriteTo(w); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, `%s],"sequence":%d}`, text, sequence)
	return err
}

// Sequence returns the number of the save that Open has read, or that has just succeeded. It is 0 in a new store.
func (f *File) Sequence() int64 {
	if f.sum == 0 && f.list.Loss() == nil {
		return 0
	}
	return f.moves.sequence
}

// SkipSequence leaves out a number before that of the next save.
func (f *File) SkipSequence() { f.moves.sequence++ }

// Close closes the files.
func (f *File) Close() error { return f.moves.close() }
