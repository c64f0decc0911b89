package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/positions"
	"github.com/sluicemq/sluice/spool/tombstones"
)

// A Cursor is how far a named reader is in one queue.
type Cursor = positions.Position

// Cursors lists what the store remembers of readers, sorted by name, topic and queue.
func (s *Store) Cursors() ([]Cursor, error) {
	cursors, err := positions.Read(os.ReadFile, s.dir)
	slices.SortFunc(cursors, func(a, b Cursor) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Queue, b.Queue))
	})
	return cursors, err
}

// Deleted says from which log offset on the records of a deleted topic count.
func (s *Store) Deleted() (map[string]int64, error) {
	return tombstones.Read(os.ReadFile, s.dir)
}

// A Loss is a range of the log, or of a queue, that is known to be lost.
type Loss struct {
	Topic string `json:"topic"` // of a queue; empty for the log
	Queue int32  `json:"queue"`
	From  int64  `json:"from"` // log offset in bytes, or queue offset
	To    int64  `json:"to"`
	Cause string `json:"cause"`
	At    int64  `json:"at"`   // when it was found, ms since 1970
	File  string `json:"file"` // the bytes, if they were kept
}

// Losses lists what losses.json remembers; none without the file. It reads the backup if the file is
// missing, as after a power cut in the middle of replacing it.
func (s *Store) Losses() ([]Loss, error) {
	path := s.path(storedir.LossFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		data, err = os.ReadFile(path + ".bak")
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var stored []storedir.Loss
	if err == nil {
		stored, err = storedir.DecodeLosses(data)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	var losses []Loss
	for _, loss := range stored {
		losses = append(losses, Loss(loss))
	}
	return losses, nil
}

// Files is how many files a part of a store has, and how large they are.
type Files struct {
	Count int
	Bytes int64
}

// Index counts the files of the message index: RocketMQ's, or that of keys.
func (s *Store) Index() (Files, error) {
	a, err1 := s.files("index")
	b, err2 := s.files("keyindex")
	return Files{a.Count + b.Count, a.Bytes + b.Bytes}, errors.Join(err1, err2)
}

// Quarantine counts what was set aside as damaged.
func (s *Store) Quarantine() (Files, error) { return s.files("quarantine") }

func (s *Store) files(name string) (n Files, err error) {
	entries, err := os.ReadDir(s.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return n, err
		}
		if info.Mode().IsRegular() {
			n.Count++
			n.Bytes += info.Size()
		}
	}
	return n, err
}
