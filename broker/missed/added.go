package missed

import (
	"time"

	"github.com/sluicemq/sluice/spool"
)

// This file decides where a group starts in a queue, or at a broker, that is newer than its subscription.

// Predates reports whether q still has a message from before a group's subscription to its topic. A nil Table knows of none.
func (t *Table) Predates(q *spool.Queue, group string) bool {
	s := t.Subscribe(q.Topic(), group)
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record.Queues[q.ID()].Start > q.Min()
}

// Terms are what one broker tells another of a subscription.
type Terms struct {
	Tags string `json:"tags,omitempty"`
	Age  int64  `json:"age,omitempty"` // in ms
}

// Terms returns the zero value for a nil Subscription.
func (s *Subscription) Terms() Terms {
	if s == nil {
		return Terms{}
	}
	age := s.Age()
	s.mu.Lock()
	defer s.mu.Unlock()
	return Terms{Tags: s.record.Tags, Age: age.Milliseconds()}
}

// Adopt starts a group that has offsets at another broker at the oldest messages of a topic. It does nothing if the
// group has offsets here, or if one of those messages is older than the subscription: the group may then be new, and
// chooses its start itself. The offsets are saved soon; after a power cut, the next start adopts the group again.
func (t *Table) Adopt(topic, group string, terms Terms) error {
	if t.o.Offsets.Has(topic, group) {
		return nil
	}
	since := time.Now().UnixMilli() - terms.Age
	starts := map[int32]int64{}
	for id := range t.queueCount(topic) {
		q := t.o.Spool.Queue(topic, id)
		if t.o.Spool.OffsetByTime(q, since, false) > q.Min() {
			return nil
		}
		starts[id] = q.Min()
	}
	if _, err := t.o.Groups.Ensure(group); err != nil {
		return err
	}
	for id, start := range starts {
		t.o.Offsets.Advance(topic, group, id, -1, start)
	}
	t.o.Offsets.SaveSoon()
	if terms.Tags != unknownTags {
		t.Subscribe(topic, group).Reading(nil, []byte(terms.Tags))
	}
	return nil
}
