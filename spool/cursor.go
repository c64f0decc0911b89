package spool

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/spool/internal/consumequeue"
)

// A Cursor is a durable read position in a queue. Its methods may be called concurrently.
type Cursor = consumequeue.Cursor

// A CursorInfo describes one cursor.
type CursorInfo struct {
	Name    string
	Topic   string
	QueueID int32
	Offset  int64 // next message to be read
	Durable int64 // what a restart begins with
}

// Cursor returns the cursor with that name in q, creating it at offset start if necessary. A new cursor
// retains its messages at once, and becomes durable as a move does.
func (s *Spool) Cursor(name string, q *Queue, start int64) (c *Cursor, err error) {
	if s.o.Role == Follower {
		return nil, ErrFollower
	}
	err = s.whileOpen(func() error {
		c = s.queues.Cursors().Get(name, q, start)
		return nil
	})
	return c, err
}

// Cursors describes all cursors, sorted by name, topic and queue.
func (s *Spool) Cursors() []CursorInfo {
	all := s.queues.Cursors().All()
	infos := slices.Grow([]CursorInfo(nil), len(all))
	for _, c := range all {
		infos = append(infos, CursorInfo{c.Name(), c.Queue().Topic(), c.Queue().ID(), c.Offset(), c.Durable()})
	}
	slices.SortFunc(infos, func(a, b CursorInfo) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
	})
	return infos
}

// RetainAll treats every message as unread until the spool is closed, so that none is deleted under Options.KeepUnread.
// Call it before Run.
func (s *Spool) RetainAll() { s.queues.Cursors().RetainAll() }

// RemoveCursors durably removes the cursors with that name from some queues.
func (s *Spool) RemoveCursors(name string, queues ...*Queue) error {
	return s.whileOpen(func() error { return s.queues.Cursors().Remove(name, queues) })
}

// RewindCursors durably moves each cursor back to the given offset, or to the oldest message of its
// queue if that is later. The cursors retain those messages again at once, even if the save fails.
func (s *Spool) RewindCursors(to map[*Cursor]int64) error {
	return s.whileOpen(func() error {
		s.queues.Cursors().Rewind(to, s.retention.Pause)
		return s.queues.Cursors().Save()
	})
}

// RenameCursors gives cursors in some queues new names. names maps old names to new ones. A cursor that
// has a new name already is removed. A power cut leaves either all old names or all new ones. The
// old Cursor values no longer belong to the spool afterwards, even if the save fails.
func (s *Spool) RenameCursors(names map[string]string, queues ...*Queue) error {
	return s.whileOpen(func() error { return s.queues.Cursors().Rename(names, queues) })
}

// BeforeCursorSave sets a function, or nil, that each save of the cursors calls after it has read their
// offsets and before it writes them. State that f makes durable is thus never older than a durable cursor.
// f must not save cursors or wait for a caller that does.
func (s *Spool) BeforeCursorSave(f func()) { s.queues.Cursors().BeforeSave(f) }

// RecordProgress makes a cursor's offset survive a crash of the process, without a flush. It does not call the function of
// BeforeCursorSave. After a power cut or a failed write, and in a replicated spool, only Cursor.Durable is certain.
func (s *Spool) RecordProgress(c *Cursor) {
	_ = s.whileOpen(func() error { // a closed spool has no progress
		s.queues.Cursors().RecordProgress(c)
		return nil
	})
}
