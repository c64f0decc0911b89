package spool

// SaveCursors makes the cursors' offsets durable now.
func (s *Spool) SaveCursors() error { return s.whileOpen(s.queues.Cursors().Save) }
