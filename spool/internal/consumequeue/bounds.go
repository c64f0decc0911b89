package consumequeue

import (
	"fmt"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

// RaiseMins makes every queue start at its first record at or after logOffset, or earlier at its lowest
// cursor if there are records before logOffset. It frees the entries below and moves overtaken cursors.
// releasing, which may be nil, is called before a queue loses entries. It returns the first error.
func (s *Store) RaiseMins(logOffset int64, releasing func(q *Queue, below int64)) (first error) {
	var floors map[*Queue]int64
	if s.log.Begin() < logOffset {
		floors = s.cursors.Floors()
	}
	for _, q := range s.All() {
		deletions, was := q.Deletions(), q.StoredMin()
		if was == q.Max() {
			continue
		}
		to, err := s.FirstAtOrAfter(q, was, logOffset)
		if floor, ok := floors[q]; ok {
			to = min(to, max(floor, was))
		}
		if err == nil && to != was {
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

// UpdateMins follows the deletion of segments: it raises the minimum offsets as RaiseMins does, and
// drops the tombstones whose records have left the log.
func (s *Store) UpdateMins(releasing func(q *Queue, below int64)) error {
	base := s.log.Base()
	if s.minsBase.Load() == base {
		return nil
	}
	err := s.RaiseMins(s.log.CompleteFrom(), releasing)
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
