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
	case !p.fits(more.plus(amount{waiting.Messages, waiting.Bytes})), more.bytes+waiting.Bytes > t.storeBytes: // they are not compressed
		return protocol.Errorf(protocol.ServiceNotAvailable,
			"service not available now. stream %s is full with %d delayed messages of about %d bytes; sends resume when they are due",
			p.Name, waiting.Messages, waiting.Bytes)
	}
	return nil
}

// Homeless implements broker.Gate.
func (t *Table) Homeless(m *message.Message) error {
	_, local := message.Property(m.Properties, delay.PropertyLocal)
	return t.lostWaiting(Gap{Topic: m.Topic, Queue: m.QueueID, Count: 1, Bytes: int64(len(m.Body))}, local)
}

// DropWaiting records the gaps for the delayed messages of a topic that is being deleted.
func (t *Table) DropWaiting(topic string, dropped delay.Dropped) error {
	gap := func(p delay.Pending) Gap { return Gap{Topic: topic, Count: p.Messages, Bytes: p.Bytes} }
	if err := t.lostWaiting(gap(dropped.Messages), false); err != nil {
		return err
	}
	return t.lostWaiting(gap(dropped.LocalCopies), true)
}

// lostWaiting records waiting messages of a deleted topic. Local copies of delayed messages are a loss
// only for the groups in retain_for, since the upstreams got other records.
func (t *Table) lostWaiting(g Gap, local bool) error {
	if g.Cause = Deleted; g.Count == 0 {
		return nil
	}
	if !local {
		return t.Lost(context.Background(), g)
	}
	for i, group := range t.Of(g.Topic).Policy().groupsOf(g.Topic) {
		g.Group, g.Again = group, i > 0
		if err := t.Lost(context.Background(), g); err != nil {
			return err
		}
	}
	return nil
}
