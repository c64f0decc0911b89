package consumequeue

import (
	"errors"
	"fmt"
	"maps"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/seed"
)

// SeedTrailer returns the state of the queues at start, which is the log's CompleteFrom. It is valid
// if CompleteFrom is still the same afterwards. It holds the dispatcher's lock for one queue at a time.
func (s *Store) SeedTrailer(start int64) (seed.Trailer, error) {
	t := seed.Trailer{Start: start, StoreTime: max(s.LastStoreTime(), 0), Tombstones: make(map[string]int64)}
	for _, q := range s.All() {
		s.mu.Lock()
		first, deletedAt := q.StoredMin(), q.topic.deletedAt.Load()
		end, err := s.FirstAtOrAfter(q, first, start)
		s.mu.Unlock()
		if err != nil {
			return t, fmt.Errorf("%s queue %d: %w", q.Topic(), q.id, err)
		}
		if deletedAt > 0 { // also a forgotten one: the seed may have records that the store has dropped since
			t.Tombstones[q.Topic()] = deletedAt
		}
		if end > 0 && start > 0 {
			t.Queues = append(t.Queues, seed.Bounds{Position: seed.Position{Topic: q.Topic(), Queue: q.id, Offset: first}, End: end})
		}
	}
	maps.Copy(t.Tombstones, s.Tombstones())
	return t, nil
}

// installSeed fills empty queues with the entries of the retained records within their bounds.
func (s *Store) installSeed(queues []seed.Bounds) error {
	start := s.log.Base()
	bounds := make(map[*Queue]*seed.Bounds, len(queues))
	for i, b := range queues {
		if q := s.Queue(b.Topic, b.Queue); q.topic.deletedAt.Load() < start {
			bounds[q] = &queues[i]
		}
	}
	for _, f := range s.log.Retained().Files() {
		var err error
		scanErr := s.log.Reader.ScanRetained(f, f.From, func(v *message.View) bool {
			s.eachPlace(v, func(q *Queue, at int64) {
				b := bounds[q]
				if err == nil && b != nil && max(b.Offset, q.next()) <= at && at < b.End && v.PhysicalOffset() >= q.topic.deletedAt.Load() {
					err = s.addSeeded(q, at, s.entryOf(v))
				}
			})
			if err == nil && len(s.dispatcher.touched) > 0 && v.PhysicalOffset()%passBytes < int64(v.Size()) {
				err = s.publishLocked()
			}
			return err == nil
		}, nil)
		if err = errors.Join(err, scanErr, s.publishLocked()); err != nil {
			return err
		}
	}
	for _, q := range s.All() {
		if b := bounds[q]; b != nil && q.next() < b.End {
			if err := s.endSeeded(q, b.End); err != nil {
				return err
			}
		}
	}
	return nil
}

// addSeeded adds an entry at or after the next offset of q.
func (s *Store) addSeeded(q *Queue, at int64, e Entry) error {
	switch next := q.next(); {
	case at == next:
	case next > 0 && at-next <= maxGap: // the leader's records are damaged
		s.addGaps(q, at-next, e.LogOffset)
	case !s.startQueue(q, at):
		return fmt.Errorf("cannot start queue %d of %s at offset %d", q.id, q.Topic(), at)
	}
	s.dispatcher.add(q, e)
	return nil
}

// endSeeded makes end the next offset of q. In RocketMQ's layout only an entry can store that offset, so
// it adds a gap just before the log's start, which is also after any tombstone of the topic.
func (s *Store) endSeeded(q *Queue, end int64) error {
	expired := q.next() == 0
	if err := errors.Join(s.addSeeded(q, end-1, gapEntry(s.log.Base()-1)), s.publishLocked()); err != nil || !expired {
		return err
	}
	s.totals.minValid = false
	q.min.Store(end)
	return s.files().release(q, end-1)
}
