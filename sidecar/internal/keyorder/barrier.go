package keyorder

import (
	"math"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

// maxBarriers bounds the barriers of one topic. A further one replaces the newest.
const maxBarriers = 32

// maxQueues is the most queues that a topic can have.
const maxQueues = 1024

// A barrier holds the end offset of each queue of a topic at one moment. An upstream gets nothing
// from these offsets on until it has all messages before them. Missing entries are 0.
type barrier []int64

// ends returns the end offsets of a topic's first n queues, or nil if none has had a message.
func (t *Table) ends(topic string, n int32) (b barrier) {
	for id := range n {
		if q := t.o.Spool.LookupQueue([]byte(topic), id); q != nil {
			if end := q.Tail().Next; end > 0 {
				b = append(append(b, make(barrier, int(id)-len(b))...), end)
			}
		}
	}
	return b
}

// reached reports whether the selected cursors have passed all messages before b. Messages that
// a power cut took from the end of a queue are not waited for.
func (t *Table) reached(topic string, b barrier, selected func(*spool.Cursor) bool) bool {
	for id, end := range b {
		q := t.o.Spool.LookupQueue([]byte(topic), int32(id))
		if q == nil {
			continue
		}
		for _, c := range q.Cursors() {
			if at := c.Offset(); at < end && selected(c) && at < q.Tail().Next {
				return false
			}
		}
	}
	return true
}

func forwards(c *spool.Cursor) bool { return !strings.HasPrefix(c.Name(), streams.GroupCursor) }

// addBarrier adds a barrier at the current end of a topic that has a backlog, and reports whether
// r changed.
func (t *Table) addBarrier(topic string, r *row) bool {
	b := t.ends(topic, max(maxQueues, t.writeQueues(topic)))
	if t.reached(topic, b, forwards) || len(r.Barriers) > 0 && slices.Equal(b, r.Barriers[len(r.Barriers)-1]) {
		return false
	}
	r.Barriers = append(slices.Clip(r.Barriers[:min(len(r.Barriers), maxBarriers-1)]), b)
	return true
}

// SendBacklogsFirst keeps the later messages of some topics behind all that these have now. It does not wait for a missing slave.
func (t *Table) SendBacklogsFirst(topics []string) {
	if len(topics) == 0 {
		return
	}
	if err := t.rows.ChangeUnlessSuspended(0, t.editRows(t.addBarrier, topics...)); err != nil {
		t.o.Logger.Warn("cannot save the ends of backlogs; newer messages can overtake them", "topics", topics, "err", err)
	}
}

// Barrier returns the offset of q from which nothing may be forwarded to an upstream yet, or
// math.MaxInt64. All queues get their offset from the same barrier, the oldest that the upstream
// has not reached, so they never wait for each other in a circle.
func (t *Table) Barrier(upstream string, q *spool.Queue) int64 {
	r := t.rows.View().Get(q.Topic())
	if r == nil {
		return math.MaxInt64
	}
	for _, b := range r.Barriers {
		if t.reached(q.Topic(), b, func(c *spool.Cursor) bool { return c.Name() == upstream }) {
			continue
		}
		if int(q.ID()) < len(b) {
			return b[q.ID()]
		}
		return 0
	}
	return math.MaxInt64
}

// Prune removes the barriers that every upstream has reached. A cursor that a crash sets back
// only repeats messages that are upstream already, and needs no barrier.
func (t *Table) Prune() error {
	prune := func(topic string, r *row) bool {
		before := len(r.Barriers)
		for len(r.Barriers) > 0 && t.reached(topic, r.Barriers[0], forwards) {
			r.Barriers = r.Barriers[1:]
		}
		return len(r.Barriers) < before
	}
	var waiting []string
	for topic, r := range t.rows.View().All() {
		if len(r.Barriers) > 0 {
			waiting = append(waiting, topic)
		}
	}
	return t.change(prune, waiting...)
}
