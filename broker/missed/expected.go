package missed

import (
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/spool"
)

// An expected subscription stands for the downlink of an enrolled edge until that reads. It has neither a group nor
// offsets, so it shows only if it misses a command.

// Expect begins the subscription of an edge to a topic at the given start of each queue, unless it exists.
func (t *Table) Expect(topic, edge string, start func(*spool.Queue) int64) {
	if t.queueCount(topic) == 0 {
		return
	}
	k := key{topic, identity.DownlinkGroup(edge, topic)}
	if t.lookup(k) != nil {
		return
	}
	r := record{Expected: edge, Tags: t.expectedTags(topic, edge), Queues: map[int32]place{}, Since: time.Now().UnixMilli()}
	for id := range t.queueCount(topic) {
		r.Queues[id] = place{Start: start(t.o.Spool.Queue(topic, id))}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byTopic[topic][k.group] == nil && t.size < maxSubscriptions && t.queueCount(topic) > 0 {
		t.addLocked(k, r)
		t.markLocked(k)
		t.saver.Soon()
	}
}

// ExpectByTime is Expect for a broker that has not seen the edge's first join, and must find it by the clocks.
func (t *Table) ExpectByTime(topic, edge string) {
	t.Expect(topic, edge, func(q *spool.Queue) int64 { return t.o.Spool.OffsetByTime(q, t.o.Edges.FirstJoin(edge), false) })
}

// ExpectedGroups returns the groups of the expected subscriptions.
func (t *Table) ExpectedGroups() (groups []string) {
	for _, topic := range t.topics() {
		for _, s := range t.subscribers(topic) {
			if s.isExpected() {
				groups = append(groups, s.key.group)
			}
		}
	}
	return groups
}

// EnrollmentStart returns where an edge's default downlink starts in q. That is a deleted offset if the edge has missed
// commands, so that it reports the gap too.
func (t *Table) EnrollmentStart(q *spool.Queue, edge string) (offset int64, ok bool) {
	if t == nil {
		return 0, false
	}
	t.ExpectByTime(q.Topic(), edge)
	s := t.lookup(key{q.Topic(), identity.DownlinkGroup(edge, q.Topic())})
	if s == nil {
		return 0, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	offset = s.record.Queues[q.ID()].Start
	if s.record.Missed == 0 {
		offset = max(offset, q.Min())
	}
	return offset, true
}

// expectedTags leaves out the commands for all edges once an edge has run, because it then has no such downlink.
func (t *Table) expectedTags(topic, edge string) string {
	switch {
	case topic == enroll.CommandsOf+edge:
		return allTags
	case t.o.Edges.HasRun(edge):
		return edge
	}
	return "all || " + edge
}

func (s *Subscription) isExpected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record.Expected != ""
}

// reviseExpected prepares the expected subscriptions among those of a topic for a count. An edge that reads with
// another group, or has lost its right, misses none of the messages before the offset.
func (t *Table) reviseExpected(subs []*Subscription, queue int32, before int64) {
	if !slices.ContainsFunc(subs, (*Subscription).isExpected) {
		return
	}
	reads := map[string]bool{}
	for _, s := range subs {
		if !s.isExpected() {
			reads[t.o.Edges.AddressOf(enroll.CommandTopic, s.key.group)] = true // there, each id is an address
		}
	}
	for _, s := range subs {
		s.mu.Lock()
		switch edge := s.record.Expected; {
		case edge == "":
		case reads[edge] || !t.o.Edges.MayReceive(edge, s.key.topic):
			s.setCountedLocked(queue, before)
		default:
			s.record.Tags = t.expectedTags(s.key.topic, edge)
		}
		s.mu.Unlock()
	}
}
