package broker

import (
	"github.com/sluicemq/sluice/internal/rocketmq/missed"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// missedFile extends the name of an older file, because released slaves accept no other new name from a master.
const missedFile = "consumerFilter.json.missed.json"

func (c *core) openMissed(o *Options) (err error) {
	options := missed.Options{
		FS: o.FS, Path: o.tablePath(missedFile), Spool: c.spool, Topics: c.topics, Groups: c.groups, Offsets: c.offsets,
		Edges: c.access, Logger: o.Logger,
	}
	if gate, ok := o.Gate.(retainingGate); ok {
		options.RetainedFrom = gate.RetainedFrom
	}
	c.missed, err = missed.Open(options)
	return err
}

// Unread returns what the consumer groups have not consumed, for Spool.KeepFor. The topics that important accepts
// have the higher rank, and are kept even for a group whose missed messages an operator has dismissed.
func (b *Broker) Unread(important func(topic string) bool) (all []spool.Unread) {
	for _, p := range b.missed.Positions() {
		u := spool.Unread{Topic: p.Topic, Queue: p.Queue, From: b.pops.Settled(p.Topic, p.Group, p.Queue, p.Offset)}
		if important(p.Topic) {
			u.Rank = spool.RankImportant
		} else if p.Abandoned {
			continue
		}
		all = append(all, u)
	}
	return all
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
