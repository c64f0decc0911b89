package broker

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// A Gate decides what gets into the log and hears of what is taken out of it. Its methods are
// called concurrently.
type Gate interface {
	// Append appends those sends of a batch that it lets in, in order, and fills in the
	// outcome of all. They cover the batch. It may wait for room, but not beyond ctx.
	Append(ctx context.Context, b *spool.Batch, sends []Send)
	// Confirm tells whether an upstream has the messages of q at [from, to), and waits for that
	// until the deadline or the end of ctx.
	Confirm(ctx context.Context, q *spool.Queue, from, to int64, deadline time.Time) bool
	// DeleteTopic accounts for a topic's messages and then calls remove, which deletes them.
	DeleteTopic(topic string, remove func() error) error
	// Homeless accounts for a message whose topic was deleted while it was set aside.
	Homeless(m *message.Message) error
	// DropWaiting accounts for all the timer's messages of a deleted topic at once.
	DropWaiting(topic string, dropped delay.Dropped) error
	// Level returns the level that sends to a topic wait for, or 0 for the usual one, and the time limit for an upstream.
	Level(topic string) (protocol.Level, time.Duration)
	// RetainedFrom returns the offset from which q is kept for a group, and whether it is.
	RetainedFrom(group string, q *spool.Queue) (int64, bool)
}

// A Send is the messages of one request, which are stored together or not at all.
type Send struct {
	Topic        string // that the producer named; messages that are set aside are stored in another
	First, Count int    // where they are in the batch; at least one
	Copies       int    // records after those that must be stored with them: local copies of delayed messages, and placeholders
	NoWait       bool   // the producer does not ask for a flush
	Owed         bool   // they were accepted before and are not to be refused; Topic may be ""

	// The outcome.
	Err      error          // why they are not stored
	Wanted   protocol.Level // what the answer waits for
	Patience time.Duration  // how long it waits for an upstream
}

// UsualLevel is what the answer waits for unless a Gate knows better.
func (s *Send) UsualLevel(sp *spool.Spool) protocol.Level {
	if s.NoWait || sp.FlushMode() == spool.FlushAsync {
		return protocol.LevelWritten
	}
	return protocol.LevelFlushed
}

// Consumed returns the offset before which a group is done with a queue. A group that has no
// offset there is given start, so that its first member does not begin at the queue's end.
func (b *Broker) Consumed(group string, q *spool.Queue, start int64) int64 {
	at, ok := b.offsets.Query(q.Topic(), group, q.ID())
	if !ok {
		b.offsets.Advance(q.Topic(), group, q.ID(), -1, start)
		return b.pastHidden(q, start, start)
	}
	return b.pastHidden(q, start, b.pops.Settled(q.Topic(), group, q.ID(), q.Clamp(at)))
}
