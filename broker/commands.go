package broker

import (
	"context"
	"slices"

	"github.com/sluicemq/sluice/broker/pop"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// ListCommands returns the states of edges' commands at this broker, as protocol.ListCommands does.
func (b *Broker) ListCommands(ctx context.Context, q outcome.Query, withBodies bool) ([]outcome.List, error) {
	return b.commands.List(ctx, q, withBodies)
}

// CommandBroker returns the name of the broker that gets new commands, or "" if that is this one.
func (b *Broker) CommandBroker(ctx context.Context) (string, error) {
	first, err := b.routes.FirstBroker(ctx, enroll.CommandTopic)
	if first == b.routes.Broker() {
		return "", err
	}
	return first, err
}

// GroupPositions returns the position of each consumer group that is connected to a queue's topic or has an offset in it.
func (b *Broker) GroupPositions(q *spool.Queue) map[string]outcome.Position {
	all := map[string]outcome.Position{}
	for _, group := range slices.Concat(b.committedGroups(q.Topic()), b.clients.Groups(q.Topic())) {
		retries := []string{message.RetryTopic(group), pop.RetryTopic(q.Topic(), group, protocol.PopRetryV1), pop.RetryTopic(q.Topic(), group, protocol.PopRetryV2)}
		lags := func(topic string) bool { return b.lags(group, topic) }
		all[group] = outcome.Position{
			Offset: b.acknowledged(group, q), Reset: b.offsets.LastReset(q.Topic(), group, q.ID()), Retrying: slices.ContainsFunc(retries, lags),
		}
	}
	return all
}

func (b *Broker) acknowledged(group string, q *spool.Queue) int64 {
	at, _ := b.offsets.Query(q.Topic(), group, q.ID())
	return b.pops.Settled(q.Topic(), group, q.ID(), max(at, 0))
}

// lags reports whether a group has yet to acknowledge a message of a topic.
func (b *Broker) lags(group, topic string) bool {
	t, ok := b.topics.Get(topic)
	for id := int32(0); ok && id < t.ReadQueueNums; id++ {
		if q := b.spool.Queue(topic, id); b.acknowledged(group, q) < q.DispatchedMax() {
			return true
		}
	}
	return false
}

// visibleTo is visibleOnly for a group that reads a topic. It tells Options.Observer what the group gets.
// If group is "", the reader only looks, and nothing hears of what it gets or skips.
func (c *core) visibleTo(group, topic string, f spool.Filter) spool.Filter {
	if c.visible != nil && group == "" {
		return &visibleFilter{delays: c.visible.delays, withholds: c.visible.expired, wanted: f}
	}
	if c.visible == nil || c.visible.observer == nil || !c.visible.observer.Follows(topic) {
		return c.visibleOnly(f)
	}
	c.visible.observer.Reads(group, topic, f != nil)
	observed := &observedFilter{*c.visible, group, topic}
	observed.wanted = f
	return observed
}

type observedFilter struct {
	visibleFilter
	group, topic string
}

// MatchRecord implements spool.RecordFilter.
func (f *observedFilter) MatchRecord(v message.View) bool {
	matches := f.visibleFilter.MatchRecord(v)
	if matches {
		f.observer.Served(f.group, f.topic, v.Properties())
	}
	return matches
}

// returned tells Options.Observer of a message that goes to a group's retries or dead letters.
func (c *core) returned(group, topic string, properties []byte) {
	if c.visible != nil && c.visible.observer != nil {
		c.visible.observer.Returned(group, topic, properties)
	}
}
