package state

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/sluicemq/sluice/spool/segment"
)

// A Journal is a text file whose lines each begin with the CRC-32C of their rest. Each line is synced before
// the next is written, so a power cut can tear only the last one. It is not safe for concurrent use.
type Journal struct {
	fs   segment.FS
	path string
	file segment.File // nil until the first write
	end  int64        // of the last intact line; the next one overwrites a torn one

	used  bool // the file may have content
	named bool // its name is durable
	hot   bool // of a Spec.Hot file
}

// NewJournal returns the journal at path. It reads nothing yet.
func NewJournal(fsys segment.FS, path string) *Journal { return &Journal{fs: fsys, path: path} }

// Size returns the bytes up to the end of the last intact line.
func (j *Journal) Size() int64 { return j.end }

// Read returns the lines, with nil for each damaged one. A file that the device cannot read counts as one
// damaged line. Further lines are appended after the last intact one.
func (j *Journal) Read() (lines [][]byte, exists bool, err error) {
	j.Close()
	data, err := j.fs.ReadFile(j.path)
	j.end, j.used = 0, len(data) > 0 || errors.Is(err, syscall.EIO)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, false, nil
	case errors.Is(err, syscall.EIO):
		return [][]byte{nil}, true, nil
	case err != nil:
		return nil, false, fmt.Errorf("cannot read a journal: %w", err)
	}
	lines, j.end = segment.DecodeLines(data)
	return lines, true, nil
}

// Append makes one more line durable. text has no line end.
func (j *Journal) Append(text []byte) error {
	if j.hot { // an open file would go on taking lines after its deletion
		defer j.Close()
	}
	line := segment.AppendLine(nil, text)
	err := j.open()
	if err == nil {
		j.used = true
		_, err = j.file.WriteAt(line, j.end)
	}
	if err == nil {
		err = j.file.Sync()
	}
	if err == nil && !j.named {
		err = j.fs.SyncDir(filepath.Dir(j.path))
	}
	if err != nil {
		return fmt.Errorf("cannot append to %s: %w", j.path, err)
	}
	j.end, j.named = j.end+int64(len(line)), true
	return nil
}

// reserve fills a new journal with zeros, as far as it can. The sync of a line that overwrites them writes its page and
// no metadata, which would take three times as much. Readers take the zeros for a torn line.
func (j *Journal) reserve(size int64) {
	zeros := make([]byte, 64<<10)
	err := j.open()
	for at := int64(0); at < size && err == nil; at += int64(len(zeros)) {
		_, err = j.file.WriteAt(zeros, at)
	}
}

// Clear durably removes all lines.
func (j *Journal) Clear() error {
	if !j.used {
		return nil
	}
	err := j.open()
	if err == nil {
		err = j.file.Truncate(0)
	}
	if err == nil {
		j.end = 0
		err = j.file.Sync()
	}
	if err != nil {
		return fmt.Errorf("cannot empty %s: %w", j.path, err)
	}
	j.used = false
	return nil
}

func (j *Journal) open() error {
	if j.file != nil {
		return nil
	}
	file, err := j.fs.Open(j.path)
	if errors.Is(err, fs.ErrNotExist) && j.end == 0 {
		file, err = j.fs.Create(j.path)
	}
	if err == nil {
		j.file = file
	}
	return err
}

// Close closes the file. The next write opens it again.
func (j *Journal) Close() {
	if j.file != nil {
		_ = j.file.Close() // every confirmed line has been synced
		j.file = nil
	}
}
