package broker

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/internal/rocketmq/unread"
	"github.com/sluicemq/sluice/internal/text/shell"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// This file says which messages retention must keep apart from those of cursors: all that a consumer group has not
// passed, and all of a topic that has no reader.

// openUnread needs the tables and the pops. A sidecar calls Spool.KeepFor itself.
func (b *Broker) openUnread(o *Options) {
	b.readElsewhere = &o.ReadElsewhere
	b.unread = unread.New(unread.Options{
		Spool: b.spool, Broker: o.Name, Holds: func() []unread.Hold { return b.holds(false) }, Prepare: b.missed.SkipForEdges,
		Flags: func() string {
			switch {
			case !o.ForwardDelayed:
				return " --broker " + shell.Quote(o.Name)
			case b.address.Port() == 0: // the RocketMQ input is disabled
				return ""
			}
			return " -n " + shell.Quote(b.advertised())
		},
	})
	if !b.spool.IsCore() {
		return
	}
	var savedAt atomic.Int64 // the log's end when a save was last asked for
	b.spool.KeepFor(func() []spool.Unread {
		// Only saved offsets release messages, so a small store needs its saves sooner.
		capacity := b.spool.Capacity()
		if end := b.spool.End(); b.spool.Shortage() > 0 || capacity > 0 && end-savedAt.Load() > capacity/unread.MeasuresPerStore {
			savedAt.Store(end)
			b.offsets.SaveSoon()
		}
		return toUnread(b.holds(true), func(unread.Hold) int { return 0 })
	})
}

// Unread returns what a sidecar must keep, for Spool.KeepFor. The topics that important accepts have the highest rank.
func (b *Broker) Unread(important func(topic string) bool) []spool.Unread {
	return toUnread(b.holds(false), func(h unread.Hold) int {
		switch {
		case important(h.Queue.Topic()):
			return spool.RankImportant
		case h.Kind == unread.Nobody, h.Kind == unread.Deletion:
			return spool.RankUnclaimed
		}
		return 0
	})
}

func toUnread(holds []unread.Hold, rank func(unread.Hold) int) []spool.Unread {
	all := make([]spool.Unread, len(holds))
	for i, h := range holds {
		all[i] = spool.Unread{Topic: h.Queue.Topic(), Queue: h.Queue.ID(), From: h.From, Rank: rank(h), Reader: h.Name, Skipped: h.From - h.Read}
	}
	return all
}

// holds returns the holds on the queues that have messages. With durable, it goes by the offsets that a crash or a
// fail-over would leave, after which a group would otherwise seem to have missed messages.
func (b *Broker) holds(durable bool) (all []unread.Hold) {
	b.missed.SubscribeCommitted()
	queues, _ := b.spool.QueuesAfter(0)
	for _, q := range queues {
		if q.Min() >= q.DispatchedMax() {
			continue
		}
		positions, hasReader := b.missed.Positions(q)
		if from, ok := b.unclaimedFrom(q, positions, hasReader); ok {
			h := unread.Hold{Queue: q, From: from, Read: from}
			if _, exists := b.topics.Get(q.Topic()); !exists {
				h.Kind = unread.Deletion
			}
			all = append(all, h)
			positions = slices.DeleteFunc(positions, func(p missed.Position) bool { return p.Offset >= from })
		}
		for _, p := range positions {
			all = append(all, b.holdOf(q, p, durable))
		}
	}
	return all
}

func (b *Broker) holdOf(q *spool.Queue, p missed.Position, durable bool) unread.Hold {
	h := unread.Hold{Holder: unread.Holder{Kind: unread.Group, Name: p.Group}, Queue: q}
	if p.Edge != "" {
		h.Holder = unread.Holder{Kind: unread.Edge, Name: p.Edge}
	}
	h.From = b.pops.Settled(q.Topic(), p.Group, q.ID(), p.Offset)
	if durable {
		h.From = b.offsets.Durable(q.Topic(), p.Group, q.ID(), h.From)
	}
	h.Read = min(max(p.Committed, 0), h.From)
	return h
}

// unclaimedFrom returns the offset from which a queue is kept because nothing reads it yet.
func (b *Broker) unclaimedFrom(q *spool.Queue, positions []missed.Position, hasReader bool) (from int64, ok bool) {
	topic := q.Topic()
	if owner, ok := message.RetryGroup(topic); ok { // retries wait for their own group, whoever else reads them
		hasReader = slices.ContainsFunc(positions, func(p missed.Position) bool {
			return p.Group == owner || strings.HasPrefix(owner, p.Group+"_") // see retry.Filter
		})
	}
	readElsewhere := *b.readElsewhere
	if hasReader || len(q.Cursors()) > 0 || isTransient(topic) || readElsewhere != nil && readElsewhere(topic) {
		return 0, false
	}
	redelivered, _ := b.offsets.Query(topic, query.RedeliveryGroup, q.ID())
	return max(redelivered, 0), true
}

// isTransient reports whether nobody is meant to read a topic later. Those of waiting messages have their own spool.Holder.
func isTransient(topic string) bool {
	return message.IsSystemTopic(topic) || topic == message.TopicGaps || strings.HasSuffix(topic, message.ReplyTopicSuffix)
}
