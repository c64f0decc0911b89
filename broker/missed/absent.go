package missed

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// tagsPerPage is how many entries SkipForEdges reads before it looks whether an edge still needs the search.
const tagsPerPage = 1024

// SkipForEdges moves each edge's position to its first command that has not expired, so that an absent edge keeps
// neither the commands of others nor its own expired ones. Its committed offset stays. A lost save only keeps more.
func (t *Table) SkipForEdges() {
	for _, topic := range t.topics() {
		subs := slices.DeleteFunc(t.subscribers(topic), func(s *Subscription) bool { return !s.isOfEdge() })
		for id := int32(0); len(subs) > 0 && id < t.queueCount(topic); id++ {
			if q := t.o.Spool.LookupQueue([]byte(topic), id); q != nil {
				t.skipIn(q, subs)
			}
		}
	}
}

// isOfEdge reports whether the subscription is that of a downlink for commands.
func (s *Subscription) isOfEdge() bool {
	const downlinkPrefix = "sluice-" // see identity.DownlinkGroup
	isDownlink := lookup.IsCommandTopic(s.key.topic) && strings.HasPrefix(s.key.group, downlinkPrefix)
	return isDownlink || s.isExpected() || s.table.o.Edges.AddressOf(s.key.topic, s.key.group) != ""
}

func (t *Table) skipIn(q *spool.Queue, subs []*Subscription) {
	end, deletedAt := q.DispatchedMax(), t.o.Spool.DeletedBefore(q.Topic())
	t.reviseExpected(subs, q.ID(), end)
	var behind []*miss
	for _, s := range subs {
		s.mu.Lock()
		if m := s.rangeLocked(q.ID(), end); m.from < end {
			m.from = max(m.from, q.Min())
			behind = append(behind, m)
		}
		s.mu.Unlock()
	}
	if len(behind) == 0 || !t.findLive(q, behind, end) || t.o.Spool.DeletedBefore(q.Topic()) > deletedAt {
		return
	}
	for _, m := range behind {
		s := m.sub
		s.mu.Lock()
		if p := s.record.Queues[q.ID()]; m.first > m.from && s.record.Tags == m.filter {
			p.skip(m.from, m.first)
			s.record.Queues[q.ID()] = p
			s.changedLocked()
		}
		s.mu.Unlock()
	}
}

// findLive sets miss.first to the first message before end that has one of the tags and has not expired. One pass serves
// all, and leaves out what none of them searches. ok is false if a part of the queue is gone or unreadable.
func (t *Table) findLive(q *spool.Queue, ranges []*miss, end int64) (ok bool) {
	slices.SortFunc(ranges, func(a, b *miss) int { return cmp.Compare(a.from, b.from) })
	s := liveSearch{pending: ranges, byTag: map[int64][]*miss{}, open: map[*miss]bool{}}
	addresses := t.addressHashes(q.Topic())
	for at := int64(0); at < end && len(s.open)+len(s.pending) > 0; {
		if len(s.open) == 0 {
			at = max(at, s.pending[0].from)
		}
		to := min(at+tagsPerPage, end)
		completeFrom := t.o.Spool.EachTag(q.Topic(), q.ID(), at, to, func(offset, tag int64) {
			s.reach(offset)
			matching := []int64{tag, anyTag}
			if !addresses[tag] {
				matching = append(matching, unaddressed)
			}
			if s.wants(matching) && !t.hasExpired(q, offset) {
				s.stop(matching, offset)
			}
		})
		if completeFrom > at {
			return false
		}
		at = to
	}
	for m := range s.open {
		m.first = end
	}
	return true
}

// A liveSearch is the state of findLive.
type liveSearch struct {
	pending []*miss           // those that begin after the current offset, by their start
	open    map[*miss]bool    // those that have begun, and have found nothing yet
	byTag   map[int64][]*miss // includes some that are no longer open
}

// reach opens the ranges that begin up to an offset.
func (s *liveSearch) reach(offset int64) {
	for ; len(s.pending) > 0 && s.pending[0].from <= offset; s.pending = s.pending[1:] {
		m := s.pending[0]
		s.open[m] = true
		tags := m.tags
		if tags == nil {
			tags = []int64{anyTag}
		}
		for _, tag := range tags {
			s.byTag[tag] = append(s.byTag[tag], m)
		}
	}
}

func (s *liveSearch) wants(tags []int64) bool {
	return slices.ContainsFunc(tags, func(tag int64) bool { return len(s.byTag[tag]) > 0 })
}

// stop ends the open ranges with one of the tags at an offset.
func (s *liveSearch) stop(tags []int64, offset int64) {
	for _, tag := range tags {
		for _, m := range s.byTag[tag] {
			if s.open[m] {
				m.first = offset
				delete(s.open, m)
			}
		}
		delete(s.byTag, tag)
	}
}

// hasExpired reports whether a message's time to live is certainly over, whatever the clock says.
func (t *Table) hasExpired(q *spool.Queue, offset int64) (expired bool) {
	var records spool.Records
	defer records.Release()
	t.o.Spool.Read(q, offset, spool.Limit{Messages: 1, Bytes: 1}, nil, &records)
	records.Each(func(record []byte) bool {
		if v, err := message.ViewOf(record); err == nil && v.QueueOffset() == offset {
			expired = outcome.IsOver(outcome.TimeToLive(message.ParseProperties(v.Properties())), t.o.Spool.Age(v.PhysicalOffset()))
		}
		return false
	})
	return expired && records.Err() == nil
}
