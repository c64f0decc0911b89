package spool

import (
	"context"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/tombstones"
)

// loadTombstones reads which topics were deleted. Guarded, as all that is done with
// them, by dispatcher.mu.
func (s *Spool) loadTombstones() error {
	s.tombs = tombstones.New(s.fs, s.o.Dir)
	warning, err := s.tombs.Load()
	if errors.Is(err, segment.ErrStateLost) {
		// Deleted messages may come back, which is less bad than not starting.
		s.log.Error("deleted topics are forgotten", "err", err)
		err = s.setAside(tombstones.WholeFile, tombstones.WholeFile+".bak")
	}
	if err != nil {
		return err
	}
	if warning != nil {
		s.log.Error("deleted topics may not all be known", "err", warning)
	}
	for name, at := range s.tombs.All() {
		s.table.topic([]byte(name)).deletedAt = at
	}
	return nil
}

// boundTombstones follows a log that lost its end, durably.
func (s *Spool) boundTombstones(end int64) error {
	topics, err := s.tombs.Bound(end, s.begin())
	for _, name := range topics {
		s.table.topic([]byte(name)).deletedAt = end
	}
	return err
}

// settleTombstones leaves them in one file, for earlier versions.
func (s *Spool) settleTombstones() error {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	err := s.tombs.Settle(s.begin())
	if segment.NoSpace(err) {
		return nil
	}
	return err
}

// deletedAt is the log offset before which a topic's records are dead.
func (s *Spool) deletedAt(tp *topic) int64 {
	s.dispatch.mu.Lock()
	defer s.dispatch.mu.Unlock()
	return tp.deletedAt
}

// DeletedBefore returns the log offset at which a topic was last deleted. It may return 0 once the log
// begins after that offset, and does for a topic that was never deleted.
func (s *Spool) DeletedBefore(topic string) int64 { return s.deletedBefore(topic) }

// DeleteTopic empties a topic's queues and forgets their cursors: their next
// offset is 0, and messages appended before are never read again, whatever
// happens to the queue files. It is durable on return. Handles stay good; who
// waits on one is woken.
//
// Line by line, and what a power cut after each leaves:
//
//	log flushed                                 the topic as it was
//	tombstone saved                             recovery removes the queue files
//	queue files removed                         the same, less to remove
//	checkpoint saved                            nothing left to do
func (s *Spool) DeleteTopic(name string) error {
	return s.DeleteUnusedTopic(name, func() bool { return false })
}

// ErrInUse means that a topic has come into use and stays.
var ErrInUse = errors.New("topic in use")

// DeleteUnusedTopic is DeleteTopic, unless inUse says that somebody may append to the
// topic. It is asked while no append is under way and must not call the spool.
func (s *Spool) DeleteUnusedTopic(name string, inUse func() bool) error {
	if err := s.enter(); err != nil {
		return fmt.Errorf("delete topic %s: %w", name, err)
	}
	defer s.life.RUnlock()
	tp, queues := s.table.of(name)
	if tp == nil {
		return nil
	}
	if err := s.deleteQueues(tp, queues, inUse); err != nil {
		return fmt.Errorf("delete topic %s: %w", name, err)
	}
	if s.cursors.forget(tp) {
		if err := s.saveCursors(); err != nil {
			return err
		}
	}
	return s.saveCheckpoint()
}

// forget drops the cursors in a topic that was deleted, and says whether there were any.
func (set *cursorSet) forget(tp *topic) bool {
	return set.remove(func(c *Cursor) bool { return c.queue.topic == tp })
}

func (s *Spool) deleteQueues(tp *topic, queues []*Queue, inUse func() bool) error {
	d := &s.dispatch
	// Appends have to wait for what is flushed under their lock.
	if err := s.flushTo(context.Background(), s.written.Load()); err != nil {
		return err
	}
	s.appendMu.Lock()
	defer s.appendMu.Unlock()
	if inUse() {
		return ErrInUse
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	// The tombstone's offset must never be beyond the log's end after a power
	// cut: what is appended there later would be dead.
	if err := s.flushTo(context.Background(), s.w.end); err != nil {
		return err
	}
	was := tp.deletedAt
	if err := s.tombs.Bury(tp.name, s.w.end, s.begin()); err != nil {
		return err
	}
	tp.deletedAt = s.w.end
	err := s.units().remove(tp, queues)
	if err != nil {
		tp.deletedAt = was
		return err
	}
	kept := d.touched[:0]
	for _, q := range d.touched {
		if q.topic != tp {
			kept = append(kept, q)
		}
	}
	d.touched = kept
	tp.deletions.Add(1)
	for _, q := range queues {
		d.units -= q.max.Load()
		d.mins -= q.min.Load()
		if q.max.Load() > 0 {
			d.filled--
		}
		q.pending = nil
		q.next = 0
		q.resetTail()
		q.floor.Store(0)
		q.min.Store(0)
		q.max.Store(0)
		q.wake()
	}
	return nil
}
