package forward

// OnlyUsedCursors reports whether messages have been sent, and each source has sent its last ones to a cursor whose
// Site has the given Cluster. It does not wait for senders.
func (l *Ledger) OnlyUsedCursors(cluster int64) (used bool) {
	l.table.mu.Lock()
	defer l.table.mu.Unlock()
	for topic, records := range l.section.records {
		for _, r := range records {
			switch n := r.current.unpack(topic).Note; {
			case n.Site != Site{} && n.Site.Cluster == cluster:
				used = true
			case n.Acked > n.First:
				return false
			}
		}
	}
	return used
}
