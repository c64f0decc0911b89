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

// storedTopics returns one used queue of each topic that an operator can delete, and a log offset that
// the master's log had reached by then.
func storedTopics(sp *spool.Spool) (queues map[string]int32, end int64) {
	queues = map[string]int32{}
	for q := range sp.Queues() {
		if topic := q.Topic(); q.Max() > 0 && !message.IsSystemTopic(topic) && !message.IsLightQueue(topic) {
			queues[topic] = q.ID()
		}
	}
	return queues, sp.End()
}

// deletedTopics returns tombstones for the result of storedTopics, given a later topic table. A master
// that has merely lost its table still has the queues, so their messages stay.
func (m *master) deletedTopics(ctx context.Context, stored map[string]int32, end int64, table map[string]protocol.TopicConfig) ([]spool.Tombstone, error) {
	var deleted []spool.Tombstone
	for topic, id := range stored {
		if _, listed := table[topic]; listed {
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
