package broker

import (
	"strings"

	"github.com/sluicemq/sluice/internal/rocketmq/unread"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// An unreadCounter tells operators' commands what they would destroy. It counts a message once, however many readers lack it.
type unreadCounter struct{ b *Broker }

// OfTopic counts the messages of a topic and of its pop retries that retention keeps for a reader, and its delayed messages.
func (c unreadCounter) OfTopic(topic string) (int64, error) {
	isDeleted := func(q *spool.Queue) bool {
		return q.Topic() == topic || strings.HasPrefix(q.Topic(), message.RetryPrefix) && strings.HasSuffix(q.Topic(), "+"+topic)
	}
	first := firstUnread{}
	for _, h := range c.b.holds(false) {
		if isDeleted(h.Queue) {
			first.lower(h.Queue, h.From)
		}
	}
	queues, _ := c.b.spool.QueuesAfter(0)
	for _, q := range queues {
		if isDeleted(q) {
			for _, cursor := range q.Cursors() {
				first.lower(q, cursor.Offset())
			}
		}
	}
	delayed, err := c.b.delays.Waiting(topic)
	return first.messages() + delayed, err
}

// OfEdge counts the messages that wait for the groups of a revoked edge. Any other edge keeps its groups when it is forgotten.
func (c unreadCounter) OfEdge(id string) int64 {
	if !c.b.access.Revoked(id) {
		return 0
	}
	first := firstUnread{}
	for _, h := range c.b.holds(false) {
		if h.Kind == unread.Edge && h.Name == id || h.Kind == unread.Group && c.b.access.GroupOwner(h.Name) == id {
			first.lower(h.Queue, h.From)
		}
	}
	return first.messages()
}

// firstUnread has the offset of the slowest reader in each queue.
type firstUnread map[*spool.Queue]int64

func (f firstUnread) lower(q *spool.Queue, offset int64) {
	if known, ok := f[q]; !ok || offset < known {
		f[q] = offset
	}
}

func (f firstUnread) messages() (n int64) {
	for q, offset := range f {
		n += max(q.Max()-max(offset, q.Min()), 0)
	}
	return n
}
