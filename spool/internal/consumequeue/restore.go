package consumequeue

import (
	"errors"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/segment"
)

// repairedRecord is intactRecord once the peers have been asked for a damaged record.
func (s *Store) repairedRecord(q *Queue, at int64, e Entry, pins *commitlog.Records, v *message.View) error {
	if 0 <= e.LogOffset && e.LogOffset < s.log.Base() && at >= q.StoredMin() && len(s.log.Retained().Files()) > 0 {
		if err := s.log.Repairs.Remote(e.LogOffset, v); err != nil {
			return err
		}
		return verifyRecord(v, q, at, e)
	}
	if err := s.log.Repairs.Await(e.LogOffset); err != nil {
		return err
	}
	err := s.intactRecord(q, at, e, pins, v)
	if errors.Is(err, segment.ErrFault) {
		err = commitlog.ErrNoRecord
	}
	return err
}

// Restored says what Restore has done to the queues.
type Restored struct {
	Changed bool // entries were written, and need a checkpoint
	Rebuild bool // a queue begins after a restored record, which only a rebuild corrects
}

// Restore adds the entries that the queues lack for the repaired records in [from, to) of one segment, and
// keeps appends from using their queue offsets again.
func (s *Store) Restore(from, to int64) (Restored, error) {
	next := make(map[*Queue]int64)
	result, err := s.restoreEntries(from, to, next)
	for q, at := range next { // the append lock comes before mu
		q.target.Advance(at)
	}
	return result, err
}

// restoreEntries is the part of Restore that holds mu. It sets next to the offset after each queue's last record.
func (s *Store) restoreEntries(from, to int64, next map[*Queue]int64) (result Restored, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.publishLocked(); err != nil {
		return result, err
	}
	ahead := s.totals.ahead
	defer func() { s.totals.ahead = ahead }() // these records precede the dispatched offset
	_, scanErr := s.log.Reader.Scan(from, to, commitlog.Visitor{Record: func(v *message.View) bool {
		s.eachPlace(v, func(q *Queue, at int64) {
			if v.PhysicalOffset() < q.topic.deletedAt.Load() {
				return
			}
			if next[q] = at + 1; err == nil && v.PhysicalOffset() < s.Dispatched() {
				err = s.restoreEntry(q, at, s.entryOf(v), &result)
			}
		})
		return err == nil
	}})
	return result, errors.Join(err, scanErr, s.publishLocked())
}

func (s *Store) restoreEntry(q *Queue, at int64, e Entry, result *Restored) error {
	switch {
	case at < q.StoredMin():
		result.Rebuild = result.Rebuild || e.LogOffset >= s.log.CompleteFrom()
	case at >= q.DispatchedMax():
		result.Changed = true
		s.addEntry(q, at, e)
	default:
		if old, err := s.EntryAt(q, at); err != nil || !old.Gap {
			return err
		}
		result.Changed = true
		return s.rewriteEntry(q, at, e)
	}
	return nil
}
