package consumequeue

import (
	"cmp"
	"fmt"
	"slices"
)

// RocketMQ's broker sends its followers no tombstones. A topic that it has deleted and created again
// shows only in the log, as a queue whose offsets start again at 0. A replicated store derives the tombstone
// from that record and saves it like any other.

// isEmpty reports whether q has no entries, stored or pending. The caller holds Store.mu.
func (q *Queue) isEmpty() bool { return q.min.Load() >= q.next() }

// lastLogOffset returns the log offset of the last entry of q, stored or pending, or -1 if it is empty.
func (s *Store) lastLogOffset(q *Queue) (int64, error) {
	if q.isEmpty() {
		return -1, nil
	}
	if n := len(q.pending); n > 0 {
		return DecodeEntry(q.pending[n-EntrySize:]).LogOffset, nil
	}
	e, err := s.EntryAt(q, q.DispatchedMax()-1)
	return e.LogOffset, err
}

// restarts reports whether the record at a log offset, with queue offset at, belongs to a new topic
// with the name of q's. A record that is dispatched again does not: its entry exists.
func (s *Store) restarts(q *Queue, at, logOffset int64) (bool, error) {
	// A new topic always begins at 0. RocketMQ's broker repeats other offsets after its own faults, and
	// ignores such records. A leader checks too, because it may have been a follower.
	if at != 0 || !s.replicated() || q.isEmpty() {
		return false, nil
	}
	last, err := s.lastLogOffset(q)
	return last < logOffset, err
}

// buryOnRestart saves the tombstone that a record implies, if it implies one.
//
// The new topic's first messages may have gone to queues that the old one never used. So the tombstone
// spares the queues that begin at 0 after the last message of all others. If they do belong to the
// old topic, their own restart deletes them.
func (s *Store) buryOnRestart(q *Queue, at, logOffset int64) error {
	if restarts, err := s.restarts(q, at, logOffset); !restarts || err != nil {
		return err
	}
	if err := s.publishLocked(); err != nil {
		return err
	}
	old, tombstone, err := s.splitTopic(q, logOffset)
	if err != nil {
		return fmt.Errorf("cannot find the deletion of topic %s: %w", q.Topic(), err)
	}
	s.logger.Warn("a queue's offsets start again; deleting the topic's earlier messages", "topic", q.Topic(), "queue", q.id, "offset", tombstone)
	return s.buryLocked(q.topic, tombstone, old, (*Queue).Wake)
}

// splitTopic returns the queues that were deleted together with restarted, and the log offset of the
// first later message of the topic, which is at most limit.
func (s *Store) splitTopic(restarted *Queue, limit int64) (old []*Queue, tombstone int64, err error) {
	queues := s.queuesOf(restarted.topic)
	first, last := make(map[*Queue]int64), make(map[*Queue]int64) // log offsets; first is 0 for a certainly old queue
	for _, q := range queues {
		if last[q], err = s.lastLogOffset(q); err != nil {
			return nil, 0, err
		}
		if q != restarted && q.StoredMin() == 0 && !q.isEmpty() {
			e, err := s.EntryAt(q, 0)
			if err != nil {
				return nil, 0, err
			}
			first[q] = e.LogOffset
		}
	}
	slices.SortFunc(queues, func(a, b *Queue) int { return cmp.Compare(first[a], first[b]) })
	var oldEnd int64
	for i, q := range queues {
		if first[q] > oldEnd {
			return queues[:i], first[q], nil
		}
		oldEnd = max(oldEnd, last[q])
	}
	return queues, limit, nil
}
