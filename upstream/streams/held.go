package streams

// Held returns the messages that count against the limits of a stream, and the bytes of their records.
func (t *Table) Held(s *Stream) (messages, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	held := s.held.plus(s.coming)
	return held.messages, held.bytes
}

// HeldBytes returns the sum of Held's bytes over all streams.
func (t *Table) HeldBytes() (sum int64) {
	for _, s := range t.layout.Load().streams {
		_, bytes := t.Held(s)
		sum += bytes
	}
	return sum
}
