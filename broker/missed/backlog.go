package missed

import (
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/spool"
)

// A Backlog is what a queue has for one group, without the messages that are addressed to others.
type Backlog struct {
	From     int64 // the offset of the first message, if there is one
	Messages int64
}

// Backlogs returns the backlogs before an offset of the groups that get only some commands of a queue. With a group, it
// leaves out the others. It takes one pass over the queue's entries, and returns nothing if t is nil.
func (t *Table) Backlogs(q *spool.Queue, end int64, group string) map[string]Backlog {
	if t == nil {
		return nil
	}
	var subs []*Subscription
	if group == "" {
		subs = t.subscribers(q.Topic())
	} else if s := t.lookup(key{q.Topic(), group}); s != nil {
		subs = append(subs, s)
	}
	var ranges []*miss
	for _, s := range subs {
		if m := s.addressedFrom(q); m != nil {
			m.from = min(m.from, end)
			m.messages = end - m.from
			ranges = append(ranges, m)
		}
	}
	if len(ranges) == 0 {
		return nil
	}
	t.countTags(ranges, q.ID(), end)
	backlogs := make(map[string]Backlog, len(ranges))
	for _, m := range ranges {
		backlogs[m.sub.key.group] = Backlog{m.first, m.messages}
	}
	return backlogs
}

// addressedFrom returns the group's position and tags, or nil unless those select commands.
func (s *Subscription) addressedFrom(q *spool.Queue) *miss {
	own := s.table.o.Edges.AddressOf(s.key.topic, s.key.group)
	if own == "" && !lookup.IsCommandTopic(s.key.topic) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	tags := hashTags(s.record.Tags)
	if tags == nil && own != "" {
		tags = tagsFor(own)
	}
	if tags == nil {
		return nil
	}
	return &miss{sub: s, from: max(s.positionLocked(q.ID()), q.Min()), tags: tags}
}
