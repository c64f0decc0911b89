package commitlog

// LastMember returns the batch that joined the open write group last, or nil.
func (l *Log) LastMember() *Batch {
	l.writer.group.mu.Lock()
	defer l.writer.group.mu.Unlock()
	return l.writer.group.last
}
