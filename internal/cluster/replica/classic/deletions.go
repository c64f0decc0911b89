package classic

import (
	"context"
	"fmt"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// Apache's log does not say that a topic was deleted. The spool notices when the topic is used again,
// because its queue offsets start again. This file finds the deleted topics that are not.
// A topic that is deleted and created again between two polls escapes both checks, and keeps its old messages until
// it gets a new one.

// unlistedTopics returns one used queue of each topic that an operator can delete and that a table lacks.
func unlistedTopics(sp *spool.Spool, table map[string]protocol.TopicConfig) map[string]int32 {
	queues := map[string]int32{}
	for q := range sp.Queues() {
		topic := q.Topic()
		if _, listed := table[topic]; !listed && q.Max() > 0 && !message.IsSystemTopic(topic) && !message.IsLightQueue(topic) {
			queues[topic] = q.ID()
		}
	}
	return queues
}

// deletedTopics returns tombstones for the spool's topics that an earlier table lacks and the master has
// deleted. A master that has merely lost its table still has the queues, so their messages stay.
func (m *master) deletedTopics(ctx context.Context, sp *spool.Spool, earlier map[string]protocol.TopicConfig) ([]spool.Tombstone, error) {
	unlisted := unlistedTopics(sp, earlier)
	if len(unlisted) == 0 {
		return nil, nil
	}
	// The spool may have topics that are newer than that table, and that the master has not dispatched yet.
	// A table that is read after the spool's end lists them.
	end := sp.End()
	current, err := m.topics(ctx)
	if err != nil {
		return nil, err
	}
	var deleted []spool.Tombstone
	for topic, id := range unlisted {
		if _, listed := current.TopicConfigTable[topic]; listed {
			continue
		}
		resp, err := m.call(ctx, protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic, QueueID: id})
		if err != nil {
			return nil, err
		}
		var next protocol.OffsetResponse
		if err := resp.DecodeHeader(&next); err != nil {
			return nil, fmt.Errorf("cannot decode the master's offset of topic %s: %w", topic, err)
		}
		if next.Offset == 0 {
			deleted = append(deleted, spool.Tombstone{Topic: topic, Offset: end})
		}
	}
	return deleted, nil
}
