package missed

import (
	"slices"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/spool"
)

// A Position is how far a group has come in a queue.
type Position struct {
	Group string
	Edge  string // the edge whose downlink has yet to create the group, if any
	// Offset is the first message that the group may still need. Committed is never after it, and -1 if the group has none.
	Offset, Committed int64
}

// SubscribeCommitted subscribes each group to the topics in which it has offsets.
func (t *Table) SubscribeCommitted() {
	for group, topics := range t.o.Offsets.TopicsByGroup() {
		for _, topic := range topics {
			t.Subscribe(topic, group)
		}
	}
}

// Positions returns the positions of the groups that q must be kept for. hasReader is false if no group can be trusted
// to read the topic: one that has only connected, or looks without committing, is no reason to delete anything.
// Call SubscribeCommitted first. Positions waits for no save.
func (t *Table) Positions(q *spool.Queue) (all []Position, hasReader bool) {
	isListed := q.ID() < t.queueCount(q.Topic())
	for _, s := range t.subscribers(q.Topic()) {
		s.mu.Lock()
		commits := t.o.Offsets.Has(q.Topic(), s.key.group) // first, so that the position knows of that commit
		p := s.holdLocked(q.ID(), commits)
		broadcast := s.record.Broadcast
		s.mu.Unlock()
		// The topics of commands are for the edges, even before they connect.
		hasReader = hasReader || broadcast || p.Edge != "" && lookup.IsCommandTopic(q.Topic()) || commits
		if !broadcast && !s.hasCursor(q.ID()) && (isListed || p.Committed >= 0) { // no group ever starts in a removed queue
			all = append(all, p)
		}
	}
	return append(all, t.untracked(q)...), hasReader
}

// holdLocked returns the group's position in a queue. commits says that it has an offset in some queue of the topic.
func (s *Subscription) holdLocked(queue int32, commits bool) Position {
	p := Position{Group: s.key.group, Edge: s.record.Expected, Committed: -1}
	at, committed := s.table.o.Offsets.Query(s.key.topic, s.key.group, queue)
	switch place := s.record.Queues[queue]; {
	case committed:
		p.Offset = place.neededFrom(at)
		p.Committed = at
	case p.Edge == "" && place.Began == 0: // it may yet choose the oldest message
		p.Offset = 0
	case p.Edge == "" && commits: // it has not finished what it has only pulled
		p.Offset = place.neededFrom(place.Began - 1)
	default:
		p.Offset = place.neededFrom(place.Start)
	}
	return p
}

// untracked returns the committed offsets of the groups for which the table has no space.
func (t *Table) untracked(q *spool.Queue) (all []Position) {
	t.mu.RLock()
	full := t.size >= maxSubscriptions
	t.mu.RUnlock()
	if !full {
		return nil
	}
	isTracked := func(group string) bool {
		return t.lookup(key{q.Topic(), group}) != nil || !t.tracks(key{q.Topic(), group})
	}
	for _, group := range slices.DeleteFunc(t.o.Offsets.Groups(q.Topic()), isTracked) {
		at, _ := t.o.Offsets.Query(q.Topic(), group, q.ID())
		all = append(all, Position{Group: group, Offset: max(at, 0), Committed: max(at, 0)})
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
