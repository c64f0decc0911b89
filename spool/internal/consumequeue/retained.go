package consumequeue

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/segment"
)

// placeholderLifetime is how long after Open retained records without a cursor are kept.
const placeholderLifetime = 10 * time.Minute

// boundRetained makes each queue start after its last deleted record, or earlier at its lowest cursor. A queue without
// a cursor gets a placeholder: the cursors may have been lost, and their readers need time to create new ones.
func (s *Store) boundRetained() {
	files := s.log.Retained().Files()
	if len(files) == 0 {
		return
	}
	floors, complete := s.cursors.Floors(), s.log.CompleteFrom()
	starts := make(map[*Queue]*commitlog.QueueStart)
	for _, q := range s.All() {
		starts[q] = s.queueStart(q, complete)
		if floor, ok := floors[q]; ok {
			starts[q].At = min(starts[q].At, floor)
		}
	}
	open := slices.Collect(maps.Values(starts))
	for _, f := range slices.Backward(files) { // in the outer loop, so that each is mapped once
		open = slices.DeleteFunc(open, func(start *commitlog.QueueStart) bool { return start.Extend(f) })
	}
	for q, start := range starts {
		if _, ok := floors[q]; !ok && start.At < s.queueStart(q, complete).At {
			s.cursors.addPlaceholder(q, "(lost)", start.At, time.Now().Add(placeholderLifetime))
		}
		floors[q] = start.At
	}
	if err := s.RaiseMins(Deletion{To: complete, Floors: floors}, nil); err != nil {
		s.logger.Error("cannot raise the queues' minimum offsets", "err", err)
	}
}

// queueStart begins a search at the first message from a log offset on. What cannot be read counts as present.
func (s *Store) queueStart(q *Queue, logOffset int64) *commitlog.QueueStart {
	inLog, err := s.FirstAtOrAfter(q, q.StoredMin(), logOffset)
	if err != nil {
		inLog = q.DispatchedMax()
	}
	return &commitlog.QueueStart{
		First: q.StoredMin(), At: inLog,
		LogOffset: func(at int64) int64 {
			if e, err := s.EntryAt(q, at); err == nil {
				return e.LogOffset
			}
			return math.MaxInt64
		},
		Exists: func(at int64) bool {
			e, err := s.EntryAt(q, at)
			return err != nil || !e.Gap && s.mayBeRetained(e.LogOffset)
		},
	}
}

func (s *Store) mayBeRetained(logOffset int64) bool {
	defer segment.PanicOnFault()()
	var pins commitlog.Records
	defer pins.Release()
	_, err := s.log.Reader.RetainedRecord(logOffset, &pins)
	return !errors.Is(err, commitlog.ErrNoRecord)
}
