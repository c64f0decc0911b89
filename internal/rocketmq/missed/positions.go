package missed

// A Position is the first offset of a queue that a group may still need.
type Position struct {
	Topic, Group string
	Queue        int32
	Offset       int64
	Abandoned    bool // its report has been dismissed, and it has not read since
}

// Positions returns the positions from which a deletion would count as missed. It waits for no save.
func (t *Table) Positions() (all []Position) {
	t.subscribeCommitted()
	for _, topic := range t.topics() {
		queues := t.queueCount(topic)
		for _, s := range t.subscribers(topic) {
			all = s.appendPositions(all, queues)
		}
	}
	return all
}

func (s *Subscription) appendPositions(all []Position, queues int32) []Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range queues {
		if !s.record.Broadcast && !s.hasCursor(id) {
			all = append(all, Position{s.key.topic, s.key.group, id, s.positionLocked(id), s.record.abandoned()})
		}
	}
	return all
}

// hasCursor reports whether Options.RetainedFrom knows the group in a queue.
func (s *Subscription) hasCursor(queue int32) bool {
	o := &s.table.o
	q := o.Spool.LookupQueue([]byte(s.key.topic), queue)
	if q == nil || o.RetainedFrom == nil {
		return false
	}
	_, ok := o.RetainedFrom(s.key.group, q)
	return ok
}
