// Package positions remembers how far named readers are in the queues of a store. They
// move all the time, so what is written for a move is one page in its place:
//
//	<dir>/cursors.json   the readers, and where they were when one came or went, or at
//	                     the last proper stop; RocketMQ's broker has no such file
//	<dir>/cursors.at     where they are since
//
// What a power cut leaves of a move: the position before, or that after it.
package positions

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"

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
	list   *segment.StateFile
	listed []Position // what the list has
	sum    uint32     // that the moves refer to; of the list's text
	moves  moves
}

// Open reads the positions in dir. lost tells that there were some, in files that make
// no sense any more and that the caller has to set aside; backup, that the list is
// an older one, and why.
func Open(fsys segment.FS, dir string) (f *File, at []Position, backup, lost, err error) {
	f = &File{fs: fsys, dir: dir, list: segment.NewStateFile(fsys, filepath.Join(dir, listFile))}
	found, backup, err := f.list.Load(func(text []byte) error { return f.decode(text) })
	switch {
	case errors.Is(err, segment.ErrStateLost):
		f.listed, lost, err = nil, err, nil
	case err == nil:
		at, err = f.moved(fsys.ReadFile)
		if errors.Is(err, syscall.EIO) {
			at, backup, err = f.listed, fmt.Errorf("%w: %w", ErrMovesLost, err), nil
		}
	}
	if !found || backup != nil {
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
	f := &File{dir: dir}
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
	f.listed, f.sum = l.Cursors, checksum(text)
	f.moves.sequence = l.Sequence
	return err
}

// moved returns the positions of the list, moved on by what was noted since.
func (f *File) moved(readFile func(string) ([]byte, error)) ([]Position, error) {
	data, err := readFile(filepath.Join(f.dir, MovesFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read moves of cursors: %w", err)
	}
	at := append([]Position(nil), f.listed...)
	for i, offset := range f.moves.decode(data, f.sum, len(at)) {
		at[i].Offset = offset // which is lower where a log lost its end
	}
	return at, nil
}

// Save makes positions durable. When there is no room for a reader that is new, those of
// the others are durable nevertheless.
func (f *File) Save(at []Position) error {
	if len(at) > 0 && slices.EqualFunc(at, f.listed, func(a, b Position) bool { return a.same(&b) }) {
		return f.move(at)
	}
	err := f.Settle(at)
	if segment.NoSpace(err) && len(f.listed) > 0 {
		return errors.Join(err, f.move(f.amongListed(at)))
	}
	return err
}

func (f *File) move(at []Position) error {
	offsets := make([]int64, len(at))
	for i := range at {
		offsets[i] = at[i].Offset
	}
	return f.Move(offsets)
}

// Move makes new offsets durable for the positions of the last Save or Settle, which must have
// succeeded. They are in the same order.
func (f *File) Move(offsets []int64) error {
	if len(offsets) != len(f.listed) {
		return fmt.Errorf("cannot save %d offsets for a list of %d cursors", len(offsets), len(f.listed))
	}
	return f.moves.save(f.fs, filepath.Join(f.dir, MovesFile), f.sum, offsets)
}

// amongListed returns what the list has, with the offsets of at.
func (f *File) amongListed(at []Position) []Position {
	offsets := make(map[Position]int64, len(at))
	for _, p := range at {
		offset := p.Offset
		p.Offset = 0
		offsets[p] = offset
	}
	listed := slices.Clone(f.listed)
	for i, p := range listed {
		p.Offset = 0
		if offset, ok := offsets[p]; ok {
			listed[i].Offset = offset
		}
	}
	return listed
}

// Settle makes positions durable in the list alone.
func (f *File) Settle(at []Position) error {
	f.moves.sequence++
	object, err := encodeList(at, f.moves.sequence)
	if err != nil {
		return err
	}
	text := segment.EncodeState(object)
	if err := f.list.Save(text); err != nil {
		if !segment.NoSpace(err) {
			f.listed = nil // it may be this one or that before: moves are of neither
		}
		return err
	}
	f.listed, f.sum = append(f.listed[:0], at...), checksum(text)
	return nil
}

// encodeList returns the JSON text of a list. Encoding it as one value would grow a buffer to
// several times its size, and leave that buffer in a pool.
func encodeList(at []Position, sequence int64) ([]byte, error) {
	const fixed = 56 // about the bytes of a position, without its names
	size := fixed
	for i := range at {
		size += fixed + len(at[i].Name) + len(at[i].Topic)
	}
	text := bytes.NewBuffer(append(make([]byte, 0, size), `{"cursors":[`...))
	encoder := json.NewEncoder(text)
	for i := range at {
		if i > 0 {
			text.WriteByte(',')
		}
		if err := encoder.Encode(&at[i]); err != nil {
			return nil, err
		}
		text.Truncate(text.Len() - 1) // the line end
	}
	return fmt.Appendf(text.Bytes(), `],"sequence":%d}`, sequence), nil
}

// Close closes the files.
func (f *File) Close() error { return f.moves.close() }
