package stats

// Totals calls topic with what was stored in each topic, and group with what each group has pulled from each
// topic, since their counters were created. It holds a read lock on a part of the table during the calls,
// so they must be quick and must not use the table.
func (t *Table) Totals(topic func(name string, messages, bytes int64), group func(topic, name string, messages int64)) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		for _, tp := range s.topics {
			topic(tp.name, tp.Stored.messages.Load(), tp.Stored.bytes.Load())
			for name, g := range tp.groups {
				group(tp.name, name, g.Pulled.messages.Load())
			}
		}
		s.mu.RUnlock()
	}
}
