package consumequeue

import (
	"errors"
	"slices"

	"github.com/sluicemq/sluice/spool/segment"
)

// ErrInUse means that a topic came into use and was not deleted.
var ErrInUse = errors.New("topic in use")

// DeletedAt returns the log offset at which a topic was last deleted, or 0.
func (s *Store) DeletedAt(topic string) int64 {
	if tp := s.findTopic(topic); tp != nil {
		return tp.deletedAt.Load()
	}
	return 0
}

// DeleteTopic empties a topic's queues and removes their cursors, unless inUse, which is called while
// no append runs, returns true. found is false for an unknown topic. The caller saves a checkpoint afterwards.
//
// The steps, and what a power cut after each leaves:
//
//	log flushed           the topic as it was
//	tombstone saved       recovery removes the queue files
//	queue files removed   the same, with less to remove
//	checkpoint saved      nothing to do
func (s *Store) DeleteTopic(name string, inUse func() bool) (found bool, err error) {
	tp := s.findTopic(name)
	if tp == nil {
		return false, nil
	}
	// Flushing now leaves little to flush while appends wait.
	if err := s.log.Flusher.FlushNow(s.log.End()); err != nil {
		return true, err
	}
	s.log.PauseAppends(func() {
		if err = ErrInUse; !inUse() {
			err = s.emptyTopic(tp)
		}
	})
	if err == nil && s.cursors.remove(func(c *Cursor) bool { return c.queue.topic == tp }) {
		err = s.cursors.Save()
	}
	return true, err
}

// emptyTopic runs while appends are paused.
func (s *Store) emptyTopic(tp *topic) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A power cut must not leave the tombstone beyond the log's end, or later appends would be dead.
	end := s.log.End()
	if err := s.log.Flusher.FlushNow(end); err != nil {
		return err
	}
	return s.buryLocked(tp, end, s.queuesOf(tp), func(q *Queue) {
		q.target.Reset(0) // first, because a woken reader looks at the tail
		q.Wake()
	})
}

// buryLocked saves a tombstone and empties the old queues, which have no record at or after it.
// It calls emptied for each, which must wake the queue's readers.
func (s *Store) buryLocked(tp *topic, at int64, old []*Queue, emptied func(*Queue)) error {
	if err := s.tombstones.Bury(tp.name, at, s.tombstoneHorizon()); err != nil {
		return err
	}
	s.tombstoneVersion.Add(1)
	if err := s.files().remove(tp, old); err != nil {
		return err
	}
	tp.deletedAt.Store(at)
	tp.deletions.Add(1)
	for _, q := range old {
		s.totals.maxSum -= q.DispatchedMax()
		s.totals.minSum -= q.StoredMin()
		if q.DispatchedMax() > 0 {
			s.totals.nonEmpty--
		}
		q.pending = nil
		q.floor.Store(0)
		q.setBounds(0, 0)
		emptied(q)
	}
	s.dispatcher.touched = slices.DeleteFunc(s.dispatcher.touched, func(q *Queue) bool { return q.topic == tp && q.pending == nil })
	return nil
}

// tombstoneHorizon returns the log offset up to which tombstones may be dropped. One at the log's very
// beginning stays: the last checkpoint, or a follower, may have ended there before the deletion.
func (s *Store) tombstoneHorizon() int64 { return max(s.log.Begin()-1, 0) }

func (s *Store) loadTombstones() error {
	warning, err := s.tombstones.Load()
	if err != nil && !errors.Is(err, segment.ErrStateLost) {
		return err
	}
	if warning != nil || err != nil { // a loss has been reported
		_ = s.tombstones.Drop(nil, 0) // rewrites both files; if that fails, the next start finds the same damage
	}
	for name, at := range s.tombstones.All() {
		topicNamed(s, name).deletedAt.Store(at)
	}
	return nil
}

// boundTombstones durably moves tombstones that are beyond the log's end back to it.
func (s *Store) boundTombstones(end int64) error {
	topics, err := s.tombstones.Bound(end, s.tombstoneHorizon())
	for _, name := range topics {
		topicNamed(s, name).deletedAt.Store(end)
	}
	return err
}

func (s *Store) forgetTombstones() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.tombstones.Forget(s.tombstoneHorizon()); err != nil {
		s.logger.Error("cannot save the list of deleted topics", "err", err)
	}
}

// isStale reports whether a loaded queue belongs to a deleted topic: a crash came between the tombstone
// and the removal of the entries. The queue has the entries [first, end) of records before the log offset limit.
func (s *Store) isStale(q *Queue, first, end, limit int64) (bool, error) {
	switch deletedAt := s.tombstones.At(q.Topic()); {
	case deletedAt == 0 || end == 0:
		return false, nil
	case deletedAt >= limit || first == end:
		return deletedAt >= limit, nil
	default:
		e, err := s.EntryAt(q, end-1)
		return e.LogOffset < deletedAt, err
	}
}
