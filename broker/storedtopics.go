package broker

import (
	"log/slog"
	"strconv"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// storedTopics are the topics that have messages, or are to get some that wait, with as many
// queues as that takes.
func storedTopics(sp *spool.Spool) map[string]int32 {
	queues := map[string]int32{}
	for q := range sp.Queues() {
		queues[q.Topic()] = max(queues[q.Topic()], q.ID()+1)
	}
	for q := range sp.Queues() {
		switch q.Topic() {
		case message.TopicSchedule, message.TopicWheelTimer, message.TopicTransactionHalf:
			addAwaited(sp, q, queues)
		}
	}
	return queues
}

// tableIsStale reports whether the store has messages that the loaded table would have rejected: they
// are newer than the table, and in a topic or queue that it lacks. Older ones there are only logged,
// because an interrupted deletion or a lowered queue count leaves them on purpose.
func tableIsStale(sp *spool.Spool, table *topics.View, log *slog.Logger) bool {
	var unlisted []*spool.Queue
	for q := range sp.Queues() {
		t := table.Get(q.Topic())
		listed := t != nil && q.ID() < max(t.ReadQueueNums, t.WriteQueueNums)
		if listed || q.Min() == q.Max() || topics.Internal(q.Topic()) || message.IsLightQueue(q.Topic()) {
			continue
		}
		if sp.StoreTime(q, q.Max()-1) > table.Version().Timestamp {
			return true
		}
		unlisted = append(unlisted, q)
	}
	if len(unlisted) > 0 {
		log.Warn("messages are stored in queues that the topic table lacks; create the topic or raise its queue count to read them",
			"queues", len(unlisted), "topic", unlisted[0].Topic(), "queue", unlisted[0].ID())
	}
	return false
}

// addAwaited adds the topics that the messages of a queue are for, unless they were deleted since.
func addAwaited(sp *spool.Spool, q *spool.Queue, queues map[string]int32) {
	var records spool.Records
	for at := q.Min(); at < q.Max(); {
		r := sp.Read(q, at, spool.Limit{Messages: 256, Bytes: 4 << 20}, nil, &records)
		records.Each(func(record []byte) bool {
			v, err := message.ViewOf(record)
			if err != nil {
				return true
			}
			topic, _ := message.Property(v.Properties(), message.PropertyRealTopic)
			id, _ := message.Property(v.Properties(), message.PropertyRealQueueID)
			if n, err := strconv.ParseInt(string(id), 10, 16); err == nil && n >= 0 && len(topic) > 0 && v.PhysicalOffset() >= sp.DeletedBefore(string(topic)) {
				queues[string(topic)] = max(queues[string(topic)], int32(n)+1)
			}
			return true
		})
		records.Release()
		if r.Err != nil || r.Next <= at {
			return
		}
		at = r.Next
	}
}
