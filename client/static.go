package client

import (
	"slices"

	"github.com/sluicemq/sluice/client/rebalance"
	"github.com/sluicemq/sluice/protocol"
)

// The queues of a static topic are its logical ones. Each has the name of the broker that leads it, so a move
// replaces a queue by one with the same id and offsets.

// Static reports whether the topic is static, so that a queue keeps its id and offsets when it moves to another broker.
func (r *Route) Static() bool { return r.static }

// withLeader returns the queue of queues that has the id of q, or q.
func withLeader(q Queue, queues []Queue) Queue {
	if i := slices.IndexFunc(queues, func(other Queue) bool { return other.QueueID == q.QueueID }); i >= 0 {
		return queues[i]
	}
	return q
}

// allocateLogical allocates the queues of a static topic under the name that Apache's members of the group use.
func allocateLogical(strategy rebalance.Strategy, self string, members []string, queues []Queue) []Queue {
	renamed := slices.Clone(queues)
	for i := range renamed {
		renamed[i].BrokerName = protocol.LogicalBrokerName(protocol.GlobalScope)
	}
	own := slices.Clone(strategy.Allocate(self, members, renamed))
	for i, q := range own {
		own[i] = withLeader(q, queues)
	}
	return own
}

// readsAtFormerLeader reports whether a moved queue still has handlers or its last commit ahead under its old name.
func (m *member) readsAtFormerLeader(queue Queue) bool {
	route := m.c.routes.get(queue.Topic)
	return route != nil && route.static && slices.ContainsFunc(m.processQueues(), func(q *processQueue) bool {
		return q.queue.Topic == queue.Topic && q.queue.QueueID == queue.QueueID
	})
}

// toLogical gives pulled messages of a static topic their logical queue and offsets.
func (r *PullResult) toLogical(queue int32) {
	if r.offsetDelta.Present {
		for _, m := range r.Messages {
			m.QueueID, m.QueueOffset = queue, m.QueueOffset+r.offsetDelta.Value
		}
	}
}
