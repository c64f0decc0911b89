package waiting

import (
	"context"
	"slices"

	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
	"github.com/sluicemq/sluice/spool"
)

// maxPage is the most messages that a pass reads at once. It begins with one, because the first often still waits.
const maxPage = 1024

// Consumers says how far the readers of a queue have come.
type Consumers struct {
	Groups map[string]outcome.Position
	// FedTo is the position of the MQTT feed or bridge, if HasFeed is set.
	FedTo   int64
	HasFeed bool
	// RoutedTo has the upstreams whose routes count as consumers. A route takes no message back to where it came from.
	RoutedTo []string
	// DroppedTo is the offset before which the queue's stream has dropped the messages, with a gap record.
	DroppedTo int64
}

// passed reports whether a consumer has moved past an offset, and no feed still needs it.
func (c *Consumers) passed(offset int64) bool {
	if c.HasFeed {
		return c.FedTo > offset
	}
	for _, group := range c.Groups {
		if group.Offset > offset {
			return true
		}
	}
	return false
}

// claims reports whether a consumer group has yet to move past an offset.
func (c *Consumers) claims(offset int64) bool {
	for _, group := range c.Groups {
		if group.Offset <= offset {
			return true
		}
	}
	return false
}

// A command is what a pass needs of a message. Other messages have the zero value.
type command struct {
	expiry.Command
	Stamp tracking.Stamp `json:"stamp,omitempty"`
}

// A queueReview is one pass over one queue.
type queueReview struct {
	position
	Consumers
	o      *Options
	queue  *spool.Queue
	missed int64 // at most
	// state is that of Unclaimed before the queue was read. A later one could be the result of a deletion that the read has missed.
	state outcome.State
}

// waits reports whether the command at an offset has yet to be consumed. The tracker knows that of each command that it
// follows. Of the others, which earlier releases and other kinds of downlink have fetched, only positions tell.
func (r *queueReview) waits(c command, state outcome.State, offset int64) bool {
	switch state {
	case outcome.Stored:
		return true
	case outcome.Consumed, outcome.Expired, outcome.Refused:
		return false
	default:
		if c.Upstream == "" || r.passed(offset) || r.o.Expiry.Expired(r.o.Expiry.WithStream(c.Command)) {
			return false
		}
		relayed := slices.ContainsFunc(r.RoutedTo, func(upstream string) bool { return upstream != c.Upstream })
		return r.HasFeed || (offset >= r.ReadTo && !relayed)
	}
}

// skipTo moves the position past messages that are gone, and counts them if the first was a command that nothing else reports.
func (r *queueReview) skipTo(offset int64) {
	if offset <= r.Offset {
		return
	}
	// The tracker may have found the deletion first.
	if r.state == outcome.Missed || r.state == outcome.Untraced || r.waits(r.Unclaimed, r.state, r.Offset) {
		r.missed += max(offset-max(r.Offset, r.DroppedTo), 0)
	}
	r.Offset, r.Unclaimed, r.state = offset, command{}, outcome.Unknown
}

// advance moves the position to the first command that waits. It stops at a message that it cannot read.
func (r *queueReview) advance(ctx context.Context) {
	r.state = r.o.Tracker.State(r.Unclaimed.Stamp)
	r.skipTo(r.queue.Min())
	found, from, end := false, r.Offset, r.queue.DispatchedMax()
	for page := int64(1); !found && from < end && ctx.Err() == nil; page = min(2*page, maxPage) {
		to := min(from+page, end)
		err := query.EachRecord(r.o.Spool, r.queue, from, to, nil, func(v *message.View) { found = found || r.stopsAt(v) })
		if err != nil { // the spool reports damage
			return
		}
		from = to
	}
}

// stopsAt moves the position to the next message that the queue has, and past it unless it is a command that waits.
func (r *queueReview) stopsAt(v *message.View) bool {
	r.skipTo(v.QueueOffset()) // a read skips deleted messages even before the queue's minimum has risen
	c := command{expiry.Of(r.queue.Topic(), v.PhysicalOffset(), v.Properties()), tracking.StampOf(v.Properties())}
	state := r.state
	if c != r.Unclaimed {
		state = r.o.Tracker.State(c.Stamp)
	}
	r.Unclaimed, r.state = command{}, outcome.Unknown
	if !r.waits(c, state, r.Offset) {
		r.Offset++
		return false
	}
	if !r.claims(r.Offset) {
		r.Unclaimed = c
	}
	return true
}

// review makes a pass over a topic. It forgets one that no downlink uses any more, once nothing waits there.
func (t *Table) review(ctx context.Context, name string) {
	settled := true
	for id := range t.o.Queues(name) {
		settled = t.reviewQueue(ctx, t.o.Spool.Queue(name, id)) && settled
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if known := t.topicLocked(name); settled && !known.inUse && known.Missed == 0 {
		delete(t.topics, name)
		t.saver.Changed()
	}
}

// reviewQueue reports whether no command waits in q.
func (t *Table) reviewQueue(ctx context.Context, q *spool.Queue) (settled bool) {
	t.mu.Lock()
	before := t.topicLocked(q.Topic())
	t.mu.Unlock()
	r := queueReview{position: before.Queues[q.ID()], o: &t.o, queue: q}
	if r.Offset >= q.DispatchedMax() {
		return true
	}
	r.Consumers = t.o.Consumers(q)
	r.advance(ctx)

	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.topicLocked(q.Topic())
	if now.DeletedAt != before.DeletedAt {
		return false
	}
	was := now.Queues[q.ID()]
	r.ReadTo = was.ReadTo
	t.setLocked(q.Topic(), q.ID(), r.position)
	if r.missed > 0 {
		t.countMissedLocked(q.Topic(), r.missed)
	} else if r.Unclaimed != was.Unclaimed || now.Queues == nil { // an offset alone is not worth a write
		t.saver.Changed()
	}
	return r.Offset >= q.DispatchedMax()
}
