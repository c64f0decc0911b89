package missed

import (
	"context"
	"maps"
	"reflect"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
)

// Reported keeps an edge's report on its commands in a queue.
func (s *Subscription) Reported(queue int32, r outcome.Report) {
	sameHistory := s.reportIsCurrent(queue)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reportedAt = time.Now()
	earlier, known := s.record.Outcomes[queue]
	r = r.After(earlier, sameHistory)
	if known && reflect.DeepEqual(r, earlier) {
		return
	}
	all := map[int32]outcome.Report{}
	maps.Copy(all, s.record.Outcomes)
	all[queue], s.record.Outcomes = r, all
	s.changedLocked()
	s.table.saver.Changed()
}

// reportIsCurrent reports whether the queue still has the very message with which the edge's last report ends. A report
// that names none cannot be checked.
func (s *Subscription) reportIsCurrent(queue int32) bool {
	s.mu.Lock()
	last := s.record.Outcomes[queue]
	s.mu.Unlock()
	store := s.table.o.Spool
	return last.Stored != 0 && store.StoreTime(store.LookupQueue([]byte(s.key.topic), queue), last.Next-1) == last.Stored
}

// A Reader is a copy of what is known of a group in a topic.
type Reader struct {
	Group      string
	Tags       string          // "a || b" or "*"; empty if unknown
	Expected   bool            // no downlink has read with it; see Table.Expect
	Start      map[int32]int64 // by queue: where an expected downlink will start
	Missed     int64
	Outcomes   map[int32]outcome.Report // by queue
	ReportedAt time.Time                // zero if this process has had no report
	Committed  map[int32]int64          // by queue; not newer than Outcomes
	PulledTo   map[int32]int64          // by queue: the end of what this process has sent
}

// Readers returns the groups that subscribe to a topic.
func (t *Table) Readers(topic string) (all []Reader) {
	for _, s := range t.subscribers(topic) {
		committed := t.o.Offsets.Queues(topic, s.key.group)
		s.mu.Lock()
		r := Reader{
			Group: s.key.group, Tags: s.record.Tags, Expected: s.record.Expected != "", Missed: s.record.Missed,
			Outcomes: s.record.Outcomes, ReportedAt: s.reportedAt, Committed: committed, PulledTo: map[int32]int64{}, Start: map[int32]int64{},
		}
		for id, p := range s.record.Queues {
			r.PulledTo[id], r.Start[id] = p.pulledTo, p.Start
		}
		s.mu.Unlock()
		all = append(all, r)
	}
	return all
}

// Sync waits until the reports so far would survive a crash or a fail-over.
func (t *Table) Sync(ctx context.Context) error { return t.saver.Sync(ctx) }
