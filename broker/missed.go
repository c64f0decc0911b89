package broker

import (
	"github.com/sluicemq/sluice/internal/rocketmq/missed"
	"github.com/sluicemq/sluice/protocol"
)

// missedFile extends the name of an older file, because released slaves accept no other new name from a master.
const missedFile = "consumerFilter.json.missed.json"

func (c *core) openMissed(o *Options) (err error) {
	c.missed, err = missed.Open(missed.Options{
		FS: o.FS, Path: o.tablePath(missedFile), Spool: c.spool, Topics: c.topics, Groups: c.groups, Offsets: c.offsets,
		Edges: c.access, Logger: o.Logger, Sidecar: o.ForwardDelayed,
	})
	return err
}

// DismissProblems durably ends the reports of missed messages of a consumer group, or of all if subject is empty.
func (b *Broker) DismissProblems(subject string) (dismissed int, err error) {
	return b.missed.DismissProblems(subject)
}

// subscribe records the subscriptions of a heartbeat.
func (m *membership) subscribe(consumers []protocol.ConsumerData) {
	for _, c := range consumers {
		for _, s := range c.SubscriptionDataSet {
			m.missed.Subscribe(s.Topic, c.GroupName).Declare(c.MessageModel == protocol.Broadcasting, s.ExpressionType, s.SubString)
		}
	}
}

// subscribe records the subscription of the current pull, and returns it.
func (s *pullStream) subscribe(topic, group string) *missed.Subscription {
	h, sub := &s.header, s.missed.Subscribe(topic, group)
	kind, expression := h.ExpressionType, h.Subscription
	if members, ok := s.clients.GroupBytes(h.ConsumerGroup); ok {
		sub.SetBroadcast(members.MessageModel == protocol.Broadcasting)
		if members.MessageModel == protocol.Broadcasting {
			return nil
		}
		if declared, ok := members.SubscriptionBytes(h.Topic); ok && h.SysFlag&protocol.PullSubscription == 0 {
			kind, expression = []byte(declared.ExpressionType), []byte(declared.SubString)
		}
	}
	sub.Reading(kind, expression)
	return sub
}
