package consumequeue

import (
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
)

const (
	// repairBytes bounds the part of the log that is searched for the record of one damaged entry.
	repairBytes = 64 << 20
	// repairDistance bounds the search for the entry's intact neighbours.
	repairDistance = 256
)

// readOrRepairEntry reads one entry from a place where the device fails, or reconstructs it from the log.
func (s *Store) readOrRepairEntry(q *Queue, at int64, buf []byte) (n int, err error) {
	if n, err = s.readEntries(q, at, buf[:EntrySize]); !commitlog.IsDeviceError(err) {
		return n, err
	}
	e, ok := s.repairEntry(q, at)
	if !ok {
		return 0, err
	}
	AppendEntry(buf[:0], e)
	return 1, nil
}

// repairEntry rewrites an entry that does not lead to its message, if it finds the record between those of its neighbours.
func (s *Store) repairEntry(q *Queue, at int64) (e Entry, ok bool) {
	s.mu.Lock()
	deletions, deletedAt := q.Deletions(), q.topic.deletedAt.Load()
	s.mu.Unlock()
	from, to := s.rangeBetweenNeighbours(q, at)
	if e, ok = s.findRecord(q, at, max(from, deletedAt), to); !ok { // a deleted message had the same offset
		return e, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if q.Deletions() != deletions || at < q.StoredMin() {
		return e, false
	}
	if err := s.rewriteEntry(q, at, e); err != nil {
		s.logger.Error("cannot rewrite a damaged queue entry", "topic", q.Topic(), "queue", q.id, "offset", at, "err", err)
	} else {
		s.repaired.Add(1)
		s.logger.Error("damaged queue entry repaired from the log", "topic", q.Topic(), "queue", q.id, "offset", at)
	}
	return e, true
}

// rangeBetweenNeighbours returns the part of the log that must contain the record at a queue offset.
func (s *Store) rangeBetweenNeighbours(q *Queue, at int64) (from, to int64) {
	from, to = s.log.Begin(), s.log.Committed()
	for p := at - 1; p >= max(q.Min(), at-repairDistance); p-- {
		if e, ok := s.intactEntry(q, p); ok {
			from = e.LogOffset + int64(e.Size)
			break
		}
	}
	for p := at + 1; p < min(q.DispatchedMax(), at+repairDistance); p++ {
		if e, ok := s.intactEntry(q, p); ok {
			to = e.LogOffset
			break
		}
	}
	return from, to
}

// intactEntry reads an entry and reports whether it leads to its record.
func (s *Store) intactEntry(q *Queue, at int64) (e Entry, ok bool) {
	e, err := s.EntryAt(q, at)
	if err == nil && !e.Gap {
		err = s.log.Reader.WithRecord(e.LogOffset, func(v message.View) { ok = IsRecordOf(&v, q, at) && v.Size() == int(e.Size) })
	}
	return e, ok && err == nil
}

// findRecord searches [from, to) of the retained records and then of the segments for the record at
// a queue offset. What cannot be read is not found.
func (s *Store) findRecord(q *Queue, at, from, to int64) (e Entry, found bool) {
	left := repairBytes
	visit := func(v *message.View) bool {
		if found = IsRecordOf(v, q, at); found {
			e = s.entryOf(v)
		}
		left -= v.Size()
		return !found && v.PhysicalOffset() < to && left > 0
	}
	for _, f := range s.log.Retained().Files() {
		if !found && left > 0 && from < to && from < f.To && f.From < to {
			_ = s.log.Reader.ScanRetained(f, from, visit, nil)
		}
	}
	from, left = max(from, s.log.Base()), repairBytes
	skip := func(d commitlog.Damage) error {
		left -= int(d.To - d.From)
		return nil
	}
	for !found && left > 0 && from < to { // not bounded by offsets, because segments may end early
		var err error
		if from, err = s.log.Reader.Scan(from, to, commitlog.Visitor{Verify: true, Record: visit, Damage: skip}); err != nil {
			break
		}
	}
	return e, found
}
