package streams

import (
	"context"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// checkDelayedLocked rejects a send whose delayed messages would take those that wait for their
// stream over its limits. Waiting messages cannot be dropped, so when_full does not apply.
func (t *Table) checkDelayedLocked(b *spool.Batch, s *broker.Send) error {
	var more amount
	for i := s.First; i < s.First+s.Count; i++ {
		if q, size := b.Record(i); q.Topic() == message.TopicWheelTimer {
			more = more.plus(amount{1, int64(size)})
		}
	}
	if more.messages == 0 || s.Owed || t.o.Delayed == nil || isLocal(s.Topic) {
		return nil
	}
	stream := t.Of(s.Topic)
	waiting := t.o.Delayed(func(topic string) bool { return t.Of(topic) == stream })
	switch p := stream.Policy(); {
	case !p.fits(more):
		return stream.refusalLocked(more)
	case !p.fits(more.plus(amount{waiting.Messages, waiting.Bytes})):
		return protocol.Errorf(protocol.ServiceNotAvailable,
			"service not available now. stream %s is full with %d delayed messages of about %d bytes; there will be room when they are due",
			p.Name, waiting.Messages, waiting.Bytes)
	}
	return nil
}

// Homeless implements broker.Gate. The local copy of a delayed message is a loss only for the
// groups in retain_for, since the upstreams got another record.
func (t *Table) Homeless(m *message.Message) error {
	g := Gap{Topic: m.Topic, Queue: m.QueueID, Count: 1, Bytes: int64(len(m.Body)), Cause: Deleted}
	if _, local := message.Property(m.Properties, delay.PropertyLocal); !local {
		return t.Lost(context.Background(), g)
	}
	for i, group := range t.Of(m.Topic).Policy().groupsOf(m.Topic) {
		g.Group, g.Again = group, i > 0
		if err := t.Lost(context.Background(), g); err != nil {
			return err
		}
	}
	return nil
}
