package missed

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// The values of record.Tags other than a list of tags.
const (
	unknownTags = "" // the group has yet to name a filter, or that needs more than the tags
	allTags     = "*"
)

// maxTagBytes bounds a list of tags. A longer one counts as unknown.
const maxTagBytes = 4 << 10

// A Subscription is one group's interest in one topic. The exported methods of a nil Subscription do nothing.
type Subscription struct {
	table *Table
	key   key

	mu     sync.Mutex
	record record

	reportedAt time.Time // see Reported
}

// A record is the state of a Subscription, as it is saved.
type record struct {
	Tags      string          `json:"tags,omitempty"`
	Broadcast bool            `json:"broadcast,omitempty"` // the members keep their own offsets
	Queues    map[int32]place `json:"queues"`
	Missed    int64           `json:"missed,omitempty"`  // messages since the last dismissal
	Inexact   bool            `json:"inexact,omitempty"` // Missed is an upper bound
	Since     int64           `json:"since,omitempty"`   // when it began, in ms since 1970

	Expected string                   `json:"expected,omitempty"` // the edge whose downlink has yet to read; see Table.Expect
	Outcomes map[int32]outcome.Report `json:"outcomes,omitempty"` // by queue; replaced, never changed
}

// A place has what is known of a group in one queue, apart from its committed offset. The zero value suits a
// queue that is newer than the subscription.
type place struct {
	Start   int64 `json:"start,omitempty"`   // stands for the committed offset while there is none
	Counted int64 `json:"counted,omitempty"` // the deletion of earlier messages is accounted for
	// Began is 1 more than the lowest offset from which the group has pulled without a committed one, or 0.
	Began int64 `json:"began,omitempty"`
	// There is nothing for the group in [SkipFrom, SkipTo). A long poll commits that only hours later.
	SkipFrom int64 `json:"skip_from,omitempty"`
	SkipTo   int64 `json:"skip_to,omitempty"`

	pulledTo int64           // where the last pull has ended
	closed   <-chan struct{} // closed with the connection of that pull; nil without one
}

// newRecord begins a subscription. A group without offsets in the topic is not owed the messages that exist already.
func (t *Table) newRecord(k key) record {
	r := record{Queues: map[int32]place{}, Since: time.Now().UnixMilli()}
	retries := strings.HasPrefix(k.topic, message.RetryPrefix)
	if retries {
		r.Tags = allTags
	}
	for id := range t.queueCount(k.topic) {
		q := t.o.Spool.LookupQueue([]byte(k.topic), id)
		switch _, committed := t.o.Offsets.Query(k.topic, k.group, id); {
		case q == nil || committed:
		case retries || t.o.Offsets.Has(k.topic, k.group): // all of them are the group's own, or the queue was added
			r.Queues[id] = place{Counted: q.Min()}
		default:
			r.Queues[id] = place{Counted: q.Min(), Start: q.DispatchedMax()}
		}
	}
	return r
}

// Age returns how long ago the subscription began, or 0 if that is not known.
func (s *Subscription) Age() time.Duration {
	if s == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.record.Since == 0 {
		return 0
	}
	return max(time.Since(time.UnixMilli(s.record.Since)), 0)
}

// Declare records what a heartbeat says. The filter of a read takes precedence.
func (s *Subscription) Declare(broadcast bool, kind, expression string) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setBroadcastLocked(broadcast)
	if s.record.Tags == unknownTags {
		s.setFilterLocked([]byte(kind), []byte(expression))
	}
}

// SetBroadcast records whether each member of the group reads for itself.
func (s *Subscription) SetBroadcast(broadcast bool) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setBroadcastLocked(broadcast)
}

func (s *Subscription) setBroadcastLocked(broadcast bool) {
	if s.record.Broadcast != broadcast {
		s.record.Broadcast = broadcast
		s.changedLocked()
		s.table.saver.Changed()
	}
}

// Reading records that a member pulls or pops with a filter.
func (s *Subscription) Reading(kind, expression []byte) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setFilterLocked(kind, expression)
	if s.record.Expected != "" {
		s.record.Expected = ""
		s.changedLocked()
		s.table.saver.Soon()
	}
}

func (s *Subscription) setFilterLocked(kind, expression []byte) {
	switch {
	case len(expression) == 0 || strings.HasPrefix(s.key.topic, message.RetryPrefix):
		expression = []byte(allTags)
	case len(kind) > 0 && string(kind) != protocol.ExpressionTag || len(expression) > maxTagBytes:
		expression = []byte(unknownTags)
	}
	if s.record.Tags == string(expression) {
		return
	}
	first := s.record.Tags == unknownTags
	s.record.Tags = string(expression)
	for id, p := range s.record.Queues {
		p.SkipFrom, p.SkipTo = 0, 0
		s.record.Queues[id] = p
	}
	s.changedLocked()
	if first {
		s.table.saver.Soon()
	} else { // members that disagree change it with each pull
		s.table.saver.Changed()
	}
}

// Pulled records the result of a read from an offset. conn is the context of the consumer's connection.
func (s *Subscription) Pulled(conn context.Context, queue int32, offset int64, r spool.ReadResult) {
	if s == nil || r.Err != nil {
		return
	}
	_, committed := s.table.o.Offsets.Query(s.key.topic, s.key.group, queue)
	if committed && offset < r.Min {
		s.table.count([]*Subscription{s}, queue, r.Min, false)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.record.Queues[queue]
	p.pulledTo, p.closed = r.Next, conn.Done()
	before := p
	if !committed && (p.Began == 0 || offset < p.Began) {
		p.Began = min(max(offset, 0), r.Max) + 1
	}
	if !committed && !s.table.o.Offsets.Has(s.key.topic, s.key.group) { // the consumer may keep its offsets elsewhere
		p.Start = r.Next
	}
	if r.Status == spool.NoMatchedMessage {
		p.skip(offset, r.Next)
	}
	s.record.Queues[queue] = p
	if p != before {
		s.changedLocked()
	}
}

// HadNothing reports whether the deleted messages of a queue in [from, to) were all for others.
func (s *Subscription) HadNothing(queue int32, from, to int64) bool {
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.record.Queues[queue]
	return p.skips(from) && p.skips(to)
}

// skip records that there is nothing for the group in [from, to).
func (p *place) skip(from, to int64) {
	if !p.skips(from) {
		p.SkipFrom, p.SkipTo = from, from
	}
	p.SkipTo = max(p.SkipTo, to)
}

// skips reports whether there is nothing for the group from an offset up to SkipTo.
func (p *place) skips(offset int64) bool { return p.SkipFrom <= offset && offset <= p.SkipTo }

// inFlight reports whether a member that is still connected has got the messages before an offset.
func (p *place) inFlight(before int64) bool {
	select {
	case <-p.closed:
		return false
	default:
		return p.pulledTo >= before
	}
}

// positionLocked returns the first offset of a queue that the group may still need.
func (s *Subscription) positionLocked(queue int32) int64 {
	p := s.record.Queues[queue]
	at, committed := s.table.o.Offsets.Query(s.key.topic, s.key.group, queue)
	if !committed {
		at = p.Start
	}
	return p.neededFrom(at)
}

// neededFrom returns the first offset, at or after the given one, that is neither counted nor skipped.
func (p *place) neededFrom(at int64) int64 {
	at = max(at, p.Counted)
	if p.skips(at) {
		return p.SkipTo
	}
	return at
}
