package spool

// RewindCursors durably moves each cursor back to the given offset, or to the oldest message of its
// queue if that is later. The cursors hold those messages again at once, even if the save fails.
func (s *Spool) RewindCursors(to map[*Cursor]int64) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.life.RUnlock()
	s.retireMu.Lock() // no segment goes between reading a queue's minimum and holding it
	s.cursors.saving.Lock()
	for c, offset := range to {
		offset = min(max(offset, c.queue.Min()), c.offset.Load())
		c.offset.Store(offset)
		c.durable.Store(min(offset, c.durable.Load()))
	}
	s.cursors.saving.Unlock()
	s.retireMu.Unlock()
	return s.saveCursors()
}

// RenameCursors gives cursors in some queues new names. names maps old names to new ones. A cursor that
// has a new name already is removed. A power cut leaves either all old names or all new ones. The
// old Cursor values no longer belong to the spool afterwards, even if the save fails.
func (s *Spool) RenameCursors(names map[string]string, queues ...*Queue) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.life.RUnlock()
	set, replaced, renamed := &s.cursors, map[*Cursor]bool{}, map[*Cursor]string{}
	for _, q := range queues {
		for from, to := range names {
			replaced[q.cursor(to)] = true
			if c := q.cursor(from); c != nil {
				renamed[c] = to
			}
		}
	}
	set.saving.Lock() // no save may see half of the change
	set.remove(func(c *Cursor) bool { return replaced[c] })
	for old, name := range renamed { // added first, so that the messages are always held
		c := &Cursor{name: name, queue: old.queue, since: old.since}
		c.offset.Store(old.Offset())
		c.durable.Store(old.Durable())
		set.add(c)
	}
	set.remove(func(c *Cursor) bool { return renamed[c] != "" })
	set.saving.Unlock()
	return s.saveCursors()
}
