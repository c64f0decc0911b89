package consumequeue

import "github.com/sluicemq/sluice/spool/internal/checkpoint"

// Checkpoint makes the queues durable and calls save with the slot that describes them. save must flush
// the log up to flushTo before it writes the slot. Dispatch continues meanwhile. Calls must not overlap.
func (s *Store) Checkpoint(sequence int64, save func(slot checkpoint.Slot, flushTo int64) error) error {
	slot, flushTo, snapshot, err := s.snapshot(sequence)
	if err != nil {
		return err
	}
	if err = snapshot.save(); err == nil {
		err = save(slot, flushTo)
	}
	s.mu.Lock()
	snapshot.done(err == nil)
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return snapshot.cleanUp()
}

func (s *Store) snapshot(sequence int64) (slot checkpoint.Slot, flushTo int64, snapshot layoutSnapshot, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.totals
	if !t.minValid {
		t.minSum, t.minValid = s.sumMins(), true
	}
	slot = checkpoint.Slot{
		Sequence: sequence, SegmentBytes: s.log.SegmentBytes(), Dispatched: s.Dispatched(),
		MaxSum: t.maxSum - t.ahead, Base: s.log.Base(), MinSum: t.minSum, CRCFrom: s.log.CRCFrom(),
		FileEntries: s.FileEntries(), LastStoreTime: s.dispatcher.storeTime, ClockStepAt: s.log.ClockStepAt(),
	}
	if s.minsBase.Load() != slot.Base || len(s.log.Retained().Files()) > 0 { // with retained records, the minimums follow the cursors
		slot.MinSum = -1
	}
	flushTo = slot.Dispatched
	if t.ahead > 0 { // loading does not cut packed entries, so their records must be durable too
		flushTo = s.log.End()
	}
	snapshot, err = s.files().snapshot(sequence)
	return slot, flushTo, snapshot, err
}

// recount recomputes the totals after recovery has changed the queues' bounds.
func (s *Store) recount() {
	s.totals = totals{}
	for _, q := range s.All() {
		if n := q.DispatchedMax(); n > 0 {
			s.totals.maxSum += n
			s.totals.nonEmpty++
		}
	}
}

func (s *Store) sumMins() (sum int64) {
	for _, q := range s.All() {
		sum += q.StoredMin()
	}
	return sum
}
