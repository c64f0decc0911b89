package broker

import (
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/protocol"
)

// missedFile extends the name of an older file, because released slaves accept no other new name from a master.
const missedFile = "consumerFilter.json.missed.json"

func (c *core) openMissed(o *Options) (err error) {
	options := missed.Options{
		FS: o.FS, Path: o.tablePath(missedFile), Spool: c.spool, Topics: c.topics, Groups: c.groups, Offsets: c.offsets,
		Edges: c.access, Logger: o.Logger,
	}
	if o.Gate != nil {
		options.RetainedFrom = o.Gate.RetainedFrom
	}
	c.missed, err = missed.Open(options)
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
