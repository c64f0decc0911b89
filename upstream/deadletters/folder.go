package deadletters

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	scratchFile  = "letter.tmp"
	reserveFile  = "reserve"
	reserveBytes = 1 << 20
	mostHeader   = 16 << 10 // bytes; every text in it is bounded
)

var errDamaged = errors.New("the file is damaged or missing")

// A folder has one file for each letter, named <id>.<stage>:
//
//	header as JSON, with a checksum, and a line's end | the message's record
//
// A file gets its name only when it is whole and synced, and changes its stage by
// a rename. So a power cut leaves each letter whole in one stage, or not at all,
// and nothing but taking a letter in needs room on the disk.
type folder struct {
	fs  segment.FS
	dir string
}

func (f folder) path(id int64, s stage) string {
	return filepath.Join(f.dir, fmt.Sprintf("%012d.%s", id, s))
}

func (f folder) sync() error { return f.fs.SyncDir(f.dir) }

// write makes or replaces the file of a letter, durably.
func (f folder) write(h header, s stage, record []byte) error {
	text, err := json.Marshal(h)
	if err != nil {
		return err
	}
	data := append(segment.AppendLine(nil, text), record...)
	return f.withReserve(func() error { return f.replace(f.path(h.ID, s), data) })
}

func (f folder) replace(path string, data []byte) error {
	if err := f.make(); err != nil {
		return err
	}
	scratch := filepath.Join(f.dir, scratchFile)
	_ = f.fs.Remove(scratch) // left by a crash; Create tells when it is in the way
	file, err := f.fs.Create(scratch)
	if err != nil {
		return err
	}
	if _, err = file.WriteAt(data, 0); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = f.fs.Rename(scratch, path)
	}
	if err != nil {
		_ = f.fs.Remove(scratch) // the disk may be short of just this room
		return err
	}
	return f.sync()
}

// make makes the directory when it is first needed: a start must work on a full disk.
func (f folder) make() error {
	if _, err := f.fs.Stat(f.dir); err == nil {
		return nil
	}
	if err := f.fs.MkdirAll(f.dir); err != nil {
		return err
	}
	return f.fs.SyncDir(filepath.Dir(f.dir))
}

// withReserve gives up the reserve for a write that finds the disk full: the spool
// can free nothing until its lane is past the refused message.
func (f folder) withReserve(write func() error) error {
	err := write()
	if segment.NoSpace(err) && f.fs.Remove(filepath.Join(f.dir, reserveFile)) == nil {
		return write()
	}
	return err
}

// keepReserve makes the reserve where there is ample room, and tells whether there is one.
func (f folder) keepReserve() bool {
	path := filepath.Join(f.dir, reserveFile)
	if _, err := f.fs.Stat(path); err == nil {
		return true
	}
	free, total, err := f.fs.Space(filepath.Dir(f.dir))
	return err == nil && (total == 0 || free > 32*reserveBytes) && f.replace(path, make([]byte, reserveBytes)) == nil
}

// header reads no more than the beginning of a file, and returns where its record is.
func (f folder) header(id int64, s stage) (h header, end int64, err error) {
	file, err := f.fs.Open(f.path(id, s))
	if err != nil {
		return h, 0, err
	}
	defer file.Close()
	data := make([]byte, mostHeader)
	n, err := file.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, syscall.EIO) {
		return h, 0, err
	}
	lines, end := segment.DecodeLines(data[:bytes.IndexByte(data[:n], '\n')+1])
	if len(lines) != 1 || json.Unmarshal(lines[0], &h) != nil || h.ID != id {
		return h, 0, errDamaged
	}
	return h, end, nil
}

// read returns a letter's message and the record that it aliases.
func (f folder) read(e *entry) (m message.Message, record []byte, err error) {
	path := f.path(e.ID, e.stage)
	data, err := f.fs.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return m, nil, err
	}
	_, record, _ = bytes.Cut(data, []byte{'\n'})
	if segment.Checksum(record) != e.Sum || message.Decode(record, &m) != nil {
		return m, nil, fmt.Errorf("%s: %w", path, errDamaged)
	}
	return m, record, nil
}

// shrink cuts the record off a letter that is durably done. Where that fails its
// room comes back when the file is swept away.
func (f folder) shrink(id int64) {
	_, end, err := f.header(id, done)
	if err != nil {
		return
	}
	if file, err := f.fs.Open(f.path(id, done)); err == nil {
		_ = file.Truncate(end)
		_ = file.Close()
	}
}
