package missed

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/protocol/message"
)

// deleted is the table's function for Spool.WatchDeletions.
func (t *Table) deleted(topic string, queue int32, before int64) {
	if subs := t.subscribers(topic); len(subs) > 0 && queue < t.queueCount(topic) {
		t.count(subs, queue, before, true)
		t.saver.Changed() // a crash could take back the commit of a message that is gone
	}
	t.sweepDue.Notify()
}

// sweep counts the deleted messages that the watcher has not: those from before Open, those that were in flight, and
// those of groups that have only offsets, from a reset, a slave or an older release.
func (t *Table) sweep() {
	t.SubscribeCommitted()
	for _, topic := range t.topics() {
		subs := t.subscribers(topic)
		for id := range t.queueCount(topic) {
			if q := t.o.Spool.LookupQueue([]byte(topic), id); q != nil && q.Min() > 0 {
				t.count(subs, id, q.Min(), true)
			}
		}
	}
}

// These stand for sets of tags. Real hashes have 32 bits.
const (
	unaddressed = math.MinInt64 + iota // those that are not the id of an enrolled edge
	anyTag
)

// A miss is what one subscription has not read of the deleted messages of a queue.
type miss struct {
	sub      *Subscription
	from     int64
	first    int64   // the offset of the first message with one of the tags; countTags sets it
	filter   string  // record.Tags when the count began
	tags     []int64 // hashes; nil if all messages count
	messages int64
	inexact  bool
}

// count accounts for the messages before an offset of a queue, for some subscriptions to its topic. With
// awaitCommit it leaves those in flight to a later sweep.
func (t *Table) count(subs []*Subscription, queue int32, before int64, awaitCommit bool) {
	t.counting.Lock()
	defer t.counting.Unlock()
	t.reviseExpected(subs, queue, before)
	var misses, filtered []*miss
	for _, s := range subs {
		if m := s.unread(queue, before); m != nil {
			misses = append(misses, m)
			if m.tags != nil {
				filtered = append(filtered, m)
			}
		}
	}
	if len(filtered) > 0 {
		t.countTags(filtered, queue, before)
	}
	for _, m := range misses {
		m.settle(queue, before, awaitCommit)
	}
}

// unread returns the range that the group has not read before an offset. If there is none, it marks the messages as
// counted, so that a later seek to one of them is no miss, and returns nil.
func (s *Subscription) unread(queue int32, before int64) *miss {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.positionLocked(queue) >= before || s.record.Broadcast || s.hasCursor(queue) {
		s.setCountedLocked(queue, before)
		return nil
	}
	return s.rangeLocked(queue, before)
}

// rangeLocked returns the messages from the group's position up to an offset, with its filter.
func (s *Subscription) rangeLocked(queue int32, before int64) *miss {
	from := s.positionLocked(queue)
	filter := s.record.Tags
	m := &miss{sub: s, from: from, filter: filter, tags: hashTags(filter), messages: before - from, inexact: filter == unknownTags}
	if own := s.table.o.Edges.AddressOf(s.key.topic, s.key.group); own != "" && m.tags == nil && !m.inexact {
		m.tags = tagsFor(own)
	}
	return m
}

// tagsFor returns the tags of the messages that an edge gets without a filter of its own.
func tagsFor(edge string) []int64 { return []int64{unaddressed, message.TagHash([]byte(edge))} }

func (s *Subscription) setCountedLocked(queue int32, before int64) {
	p := s.record.Queues[queue]
	if p.Counted < before {
		p.Counted = before
		s.record.Queues[queue] = p
		s.changedLocked()
	}
}

func (m *miss) settle(queue int32, before int64, awaitCommit bool) {
	s := m.sub
	s.mu.Lock()
	defer s.mu.Unlock()
	switch p := s.record.Queues[queue]; {
	case s.positionLocked(queue) >= before:
	case m.messages == 0:
		if s.record.Tags == m.filter {
			p.skip(m.from, before)
			s.record.Queues[queue] = p
		}
	case awaitCommit && p.inFlight(before):
		s.table.sweepDue.Notify()
		return
	default:
		s.missedLocked(m.messages, m.inexact)
	}
	s.setCountedLocked(queue, before)
	s.table.saver.Soon()
}

// hashTags returns the distinct hashes of "a || b", or nil if it accepts all messages.
func hashTags(expression string) (hashes []int64) {
	for tag := range strings.SplitSeq(expression, "||") {
		tag = strings.TrimSpace(tag)
		if tag == allTags {
			return nil
		}
		if tag != "" {
			hashes = append(hashes, message.TagHash([]byte(tag)))
		}
	}
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

// addressHashes returns the hashes of the tags that address one edge in a topic.
func (t *Table) addressHashes(topic string) map[int64]bool {
	hashes := map[int64]bool{}
	for _, tag := range t.o.Edges.Addresses(topic) {
		hashes[message.TagHash([]byte(tag))] = true
	}
	return hashes
}

// countTags reduces each miss to the messages that have one of its tags. One pass over the queue serves all: a miss
// gets the running totals of its tags at the end, less those at its own start.
func (t *Table) countTags(misses []*miss, queue int32, before int64) {
	slices.SortFunc(misses, func(a, b *miss) int { return cmp.Compare(a.from, b.from) })
	totals := map[int64]int64{}
	sum := func(m *miss) (n int64) {
		for _, tag := range m.tags {
			n += totals[tag]
		}
		return n
	}
	for _, m := range misses {
		for _, tag := range m.tags {
			totals[tag] = 0
		}
	}
	addresses := map[int64]bool{}
	if _, wanted := totals[unaddressed]; wanted {
		addresses = t.addressHashes(misses[0].sub.key.topic)
	}
	atStart, searching := make([]int64, 0, len(misses)), map[int64][]*miss{}
	reach := func(offset int64) {
		for i := len(atStart); i < len(misses) && misses[i].from <= offset; i++ {
			atStart = append(atStart, sum(misses[i]))
			misses[i].first = before
			for _, tag := range misses[i].tags {
				searching[tag] = append(searching[tag], misses[i])
			}
		}
	}
	found := func(offset, tag int64) {
		totals[tag]++
		for _, m := range searching[tag] {
			m.first = min(m.first, offset)
		}
		delete(searching, tag)
	}
	completeFrom := t.o.Spool.EachTag(misses[0].sub.key.topic, queue, misses[0].from, before, func(offset, tag int64) {
		reach(offset)
		if _, wanted := totals[tag]; wanted {
			found(offset, tag)
		}
		if !addresses[tag] {
			found(offset, unaddressed)
		}
	})
	reach(before)
	for i, m := range misses {
		unknown := max(completeFrom-m.from, 0)
		m.messages, m.inexact = min(sum(m)-atStart[i]+unknown, m.messages), unknown > 0
	}
}
