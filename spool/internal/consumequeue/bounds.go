package consumequeue

import (
	"fmt"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// A Deletion is a range of the log whose records go, except those at or after their queue's floor.
type Deletion struct {
	From, To int64
	Floors   map[*Queue]int64
}

// RaiseMins makes every queue start after the last record that it loses. It frees the entries below and moves
// overtaken cursors. releasing, which may be nil, is called before a queue loses entries. It returns the first error.
func (s *Store) RaiseMins(d Deletion, releasing func(q *Queue, below int64)) (first error) {
	for _, q := range s.All() {
		deletions, was := q.Deletions(), q.StoredMin()
		if was == q.DispatchedMax() {
			continue
		}
		to, err := s.FirstAtOrAfter(q, was, d.To)
		if floor, ok := d.Floors[q]; ok {
			to = min(to, max(floor, was))
		}
		if err == nil && to != was && !s.liesBefore(q, to-1, d.From) {
			s.Deletions.Announce(q, to)
			if releasing != nil {
				releasing(q, to)
			}
			err = s.raiseMin(q, to, deletions)
			q.Wake() // a waiting reader may have begun before the new minimum
		}
		if err != nil && first == nil {
			first = fmt.Errorf("%s queue %d: %w", q.Topic(), q.id, err)
		}
	}
	s.cursors.skipDeleted()
	return first
}

// liesBefore reports whether a message is known to be before a log offset.
func (s *Store) liesBefore(q *Queue, at, logOffset int64) bool {
	if logOffset <= s.log.Begin() {
		return false
	}
	e, err := s.EntryAt(q, at)
	return err == nil && e.LogOffset < logOffset
}

// raiseMin sets a queue's minimum, unless the topic was deleted since the offset was computed.
func (s *Store) raiseMin(q *Queue, to, deletions int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := q.StoredMin()
	if q.Deletions() != deletions || to <= was {
		return nil
	}
	s.totals.minSum += to - was
	q.min.Store(to)
	return s.files().release(q, was)
}

// UpdateMins follows the deletion of segments: it raises the minimum offsets to the store's first record, and
// drops the tombstones whose records have left the log. A deletion after that record needs RaiseMins beforehand.
func (s *Store) UpdateMins(releasing func(q *Queue, below int64)) error {
	base := s.log.Base()
	if s.minsBase.Load() == base {
		return nil
	}
	err := s.RaiseMins(Deletion{To: s.log.Begin()}, releasing)
	s.forgetTombstones()
	if err == nil {
		s.minsBase.Store(base)
	}
	return err
}

// Has reports whether any queue still has an entry for the record.
func (s *Store) Has(v *message.View) bool {
	if !commitlog.Queued(v.SysFlag()) {
		return false
	}
	has := func(q *Queue, at int64) bool {
		return q != nil && at >= q.StoredMin() && v.PhysicalOffset() >= q.topic.deletedAt.Load()
	}
	found := has(s.Lookup(v.Topic(), v.QueueID()), v.QueueOffset())
	message.EachLightQueue(v.Properties(), func(name []byte, at int64) {
		found = found || has(s.Lookup(name, 0), at)
	})
	return found
}
