package statefile

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/sluicemq/sluice/spool/segment"
)

// A journal has the changes of a state since its file F was written whole. It is
// text, a line for each change, and each is synced before the next is written:
//
//	5d1f00c7 {"topicConfigTable":{"a":{…},"b":null}}    a change
//	9e107d9d whole 00ab34ef                             F has all of the above
//
// A line begins with the CRC-32C of its rest. The second kind names the CRC-32C of
// F's text: a journal says nothing about a file that somebody else has written.
// The journal before stays beside it as the backup, and leads from F.bak to F.
type journal struct {
	fs    segment.FS
	path  string
	there bool         // there are files on the disk
	file  segment.File // nil: there is none to go on with
	end   int64        // of the last line that counts; a torn one is written over
}

func wholeLine(sum uint32) []byte { return fmt.Appendf(nil, "whole %08x", sum) }

// open returns the changes made since F had the text with that checksum, and goes
// on behind them. lost counts those that were confirmed and are not among them: in
// damaged lines, or of a text that somebody else has replaced.
func (j *journal) open(sum uint32) (changes [][]byte, lost int, err error) {
	j.close()
	before, _, err := j.read(j.path + ".bak")
	if err != nil {
		return nil, 0, err
	}
	lines, end, err := j.read(j.path)
	if err != nil {
		return nil, 0, err
	}
	// From the last line that names the text: File.Rewrite can return to an earlier text, which the
	// changes in between must not be applied to.
	known := false
	for _, line := range append(before, lines...) {
		switch {
		case line == nil:
			lost++
		case line[0] == '{':
			changes = append(changes, line)
		case bytes.Equal(line, wholeLine(sum)):
			changes, lost, known = nil, 0, true
		case !known:
			changes, lost = nil, 0
		}
	}
	if !known {
		return nil, lost + len(changes), nil
	}
	if end > 0 {
		j.file, err = j.fs.Open(j.path)
		j.end = end
	}
	return changes, lost, err
}

// read returns the lines of one file, those that are damaged as nil, and where the
// last good one ends. What is behind it was never confirmed.
func (j *journal) read(path string) (lines [][]byte, end int64, err error) {
	data, err := j.fs.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, 0, nil
	case errors.Is(err, syscall.EIO):
		j.there = true
		return [][]byte{nil}, 0, nil
	case err != nil:
		return nil, 0, fmt.Errorf("load changes: %w", err)
	}
	j.there = true
	lines, end = segment.DecodeLines(data)
	return lines, end, nil
}

// begin makes a new journal for the file whose text has that checksum and which
// has all changes so far. Should that fail, the one before goes on.
func (j *journal) begin(sum uint32) error {
	if err := j.fs.Rename(j.path, j.path+".bak"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("begin %s: %w", j.path, err)
	}
	j.there = true
	file, err := j.fs.Create(j.path)
	if err != nil {
		return fmt.Errorf("begin %s: %w", j.path, err)
	}
	next := journal{fs: j.fs, path: j.path, there: true, file: file}
	if err = next.append(wholeLine(sum)); err == nil {
		err = j.fs.SyncDir(filepath.Dir(j.path))
	}
	if err != nil {
		_ = file.Close()
		_ = j.fs.Remove(j.path) // best effort: it says nothing that is not true
		return fmt.Errorf("begin %s: %w", j.path, err)
	}
	j.close()
	*j = next
	return nil
}

// append makes one more line durable.
func (j *journal) append(text []byte) error {
	line := segment.AppendLine(nil, text)
	if _, err := j.file.WriteAt(line, j.end); err != nil {
		return fmt.Errorf("write to %s: %w", j.path, err)
	}
	if err := j.file.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", j.path, err)
	}
	j.end += int64(len(line))
	return nil
}

func (j *journal) close() {
	if j.file != nil {
		_ = j.file.Close() // every line has been synced
		j.file = nil
	}
}

// remove deletes the files, the older first: what is left of them after a power
// cut leads to nowhere but the state that F has.
func (j *journal) remove() error {
	if !j.there {
		return nil
	}
	j.close()
	for _, path := range []string{j.path + ".bak", j.path} {
		if err := j.fs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	j.there = false
	return nil
}
