package mirror

import (
	"fmt"

	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/spool/segment"
)

// maxCopySteps bounds the file system calls for one chunk, during which writers wait.
const maxCopySteps = 64

// A snapshot copies the Replicated files into a feed's stream while they change.
//
// It reads only while the feed's queue is empty and the mirror's lock is held, so it sees the files as they are at
// that position of the stream. Changes of files that are already copied, completely or in part, go into the stream
// too. When no file is left, the slave has therefore staged the master's files of that instant.
type snapshot struct {
	store   store
	begun   bool
	pending map[string]bool // files whose copy has not begun, by their current names
	order   []string        // the pending names, and names that no longer are
	notes   []string        // files whose line of the manifest has not been sent

	// The file being copied, if file is not nil.
	file   segment.File
	name   string
	offset int64
}

func newSnapshot(s store) (*snapshot, error) {
	names, err := s.replicatedFiles()
	if err != nil {
		return nil, err
	}
	pending := make(map[string]bool, len(names))
	for _, name := range names {
		pending[name] = true
	}
	return &snapshot{store: s, pending: pending, order: names}, nil
}

// translate notes a change, and returns its effect on the files that the slave has staged, if it has any.
func (s *snapshot) translate(o op) (_ op, needed bool) {
	pending := s.pending[o.name]
	switch o.kind {
	case opCreate, opRemove:
		s.forget(o.name)
		return o, true
	case opNote:
		return o, true
	case opWrite, opTruncate:
		return o, !pending
	case opRename:
		to := o.newName()
		s.forget(to)
		if pending {
			delete(s.pending, o.name)
			s.pending[to], s.order = true, append(s.order, to)
			return op{kind: opRemove, name: to}, true
		}
		if s.name == o.name {
			s.name = to
		}
		return o, true
	}
	return o, false // the commit syncs everything
}

// forget cancels the copy of a file that was removed or replaced.
func (s *snapshot) forget(name string) {
	delete(s.pending, name)
	if s.name == name {
		s.closeFile()
	}
}

func (s *snapshot) closeFile() {
	if s.file != nil {
		_ = s.file.Close() // nothing was written through it
		s.file, s.name = nil, ""
	}
}

// copyTo adds the next part of the snapshot to c, and reports whether that includes the commit.
func (s *snapshot) copyTo(c *Chunk, expected state.Generations) (complete bool, err error) {
	for steps := 0; !c.full() && (steps < maxCopySteps || len(c.Data) == 0); steps++ {
		switch {
		case s.file != nil:
			err = s.copyData(c)
		case len(s.order) > 0:
			err = s.openNext(c)
		case len(s.notes) > 0:
			c.add(noteOp(s.notes[0], expected[s.notes[0]]))
			s.notes = s.notes[1:]
		default:
			c.add(op{kind: opCommit})
			return true, nil
		}
		if err != nil {
			return false, fmt.Errorf("snapshot of state files: %w", err)
		}
	}
	return false, nil
}

func (s *snapshot) openNext(c *Chunk) error {
	name := s.order[0]
	s.order = s.order[1:]
	if !s.pending[name] {
		return nil
	}
	delete(s.pending, name)
	file, err := s.store.fs.Open(s.store.path(name))
	if err != nil {
		return state.IgnoreMissing(err) // an operator may delete damaged files
	}
	s.file, s.name, s.offset = file, name, 0
	c.add(op{kind: opCreate, name: name})
	return nil
}

func (s *snapshot) copyData(c *Chunk) error {
	size, err := s.file.Size()
	if err != nil {
		return err
	}
	if s.offset >= size {
		c.add(op{kind: opSync, name: s.name}) // spreads the slave's syncs over the transfer
		s.closeFile()
		return nil
	}
	p := c.addWrite(s.name, s.offset, size-s.offset)
	if n, err := s.file.ReadAt(p, s.offset); n < len(p) {
		return fmt.Errorf("read %s: %w", s.name, err)
	}
	s.offset += int64(len(p))
	return nil
}
