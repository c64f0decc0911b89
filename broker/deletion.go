package broker

import (
	"context"
	"strconv"

	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// Delayed messages, retries and half messages wait in system topics, where deleting their own topic
// does not reach them. Instead the spool's tombstone decides: a waiting record before it is dropped
// when it would be released or moved. The tombstone is durable and replicated, so no other state is needed.
//
// A copy's log offset is after the tombstone. producePath.deleting therefore keeps a deletion from
// falling between the check of a record and the append of its copy.

// deleteMessages accounts for the stored and the waiting messages of a topic, and calls remove, which
// deletes it in the spool.
func (p *producePath) deleteMessages(ctx context.Context, topic string, remove func() error) error {
	report := func(dropped delay.Dropped) error {
		p.log.Warn("delayed messages are dropped with their topic", "topic", topic, "messages", dropped.Messages.Messages+dropped.LocalCopies.Messages)
		if p.gate != nil {
			return p.gate.DropWaiting(topic, dropped)
		}
		return nil
	}
	return p.delays.scheduler.DeleteTopic(ctx, topic, report, func() error {
		p.deleting.Lock()
		defer p.deleting.Unlock()
		switch {
		case p.gate != nil:
			return p.gate.DeleteTopic(topic, remove)
		case p.deleteTopic != nil:
			return p.deleteTopic(topic, remove)
		}
		return remove()
	})
}

// appendSurvivors is appendReleased for messages that have waited and still have the log offset of
// their waiting record. It drops those whose topic was deleted since, even if it exists again.
func (p *producePath) appendSurvivors(messages []message.Message, marksOf marker, reserve func(*spool.Batch)) (end int64, err error) {
	p.deleting.RLock()
	defer p.deleting.RUnlock()
	kept := make([]message.Message, 0, len(messages))
	for i := range messages {
		m := destinationOf(messages[i])
		_, recall := message.Property(m.Properties, message.PropertyTimerDeleteUniqueKey)
		if recall && messages[i].Topic == message.TopicWheelTimer || m.PhysicalOffset >= p.spool.DeletedBefore(m.Topic) {
			kept = append(kept, messages[i])
		} else if err := p.dropHomeless(&m); err != nil {
			return 0, err
		}
	}
	return p.appendReleased(kept, marksOf, reserve)
}

// destinationOf returns m, addressed to the topic and queue in which consumers will get it.
func destinationOf(m message.Message) message.Message {
	if m.Topic == message.TopicWheelTimer {
		m.Topic, _ = m.Property(message.PropertyRealTopic)
		queue, _ := m.Property(message.PropertyRealQueueID)
		id, _ := strconv.ParseInt(queue, 10, 32)
		m.QueueID = int32(id)
	}
	return m
}

// dropHomeless accounts for a waiting message whose topic was deleted.
func (p *producePath) dropHomeless(m *message.Message) error {
	p.log.Warn("message not released: its topic was deleted", "topic", m.Topic)
	if p.gate != nil {
		return p.gate.Homeless(m)
	}
	return nil
}
