package missed

import (
	"bytes"
	"context"
	"encoding/json"
	"time"
)

// Attachment returns the JSON that another part keeps with the subscription, or nil. The caller must not change it.
func (s *Subscription) Attachment() json.RawMessage {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record.Attachment
}

// Attach replaces the attachment with the result of update, which runs under the subscription's lock. The attachment is
// saved with the subscription, and ends with it.
func (s *Subscription) Attach(update func(json.RawMessage) json.RawMessage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attachedAt = time.Now()
	next := update(s.record.Attachment)
	if bytes.Equal(next, s.record.Attachment) {
		return
	}
	s.record.Attachment = next
	s.changedLocked()
	s.table.saver.Changed()
}

// A Reader is a copy of what is known of a group in a topic.
type Reader struct {
	Group      string
	Tags       string          // "a || b" or "*"; empty if unknown
	Expected   bool            // no downlink has read with it; see Table.Expect
	Start      map[int32]int64 // by queue: where an expected downlink will start
	Missed     int64
	Attachment json.RawMessage
	AttachedAt time.Time       // zero if this process has not called Attach
	Committed  map[int32]int64 // by queue; not newer than Attachment
	PulledTo   map[int32]int64 // by queue: the end of what this process has sent
}

// Readers returns the groups that subscribe to a topic.
func (t *Table) Readers(topic string) (all []Reader) {
	for _, s := range t.subscribers(topic) {
		committed := t.o.Offsets.Queues(topic, s.key.group)
		s.mu.Lock()
		r := Reader{
			Group: s.key.group, Tags: s.record.Tags, Expected: s.record.Expected != "", Missed: s.record.Missed,
			Attachment: s.record.Attachment, AttachedAt: s.attachedAt, Committed: committed, PulledTo: map[int32]int64{}, Start: map[int32]int64{},
		}
		for id, p := range s.record.Queues {
			r.PulledTo[id], r.Start[id] = p.pulledTo, p.Start
		}
		s.mu.Unlock()
		all = append(all, r)
	}
	return all
}

// Sync waits until the changes so far would survive a crash or a fail-over.
func (t *Table) Sync(ctx context.Context) error { return t.saver.Sync(ctx) }
