package commitlog

// LastMember returns the batch that joined the open write group last, or nil.
func (l *Log) LastMember() *Batch {
	l.group.mu.Lock()
	defer l.group.mu.Unlock()
	return l.group.last
}
