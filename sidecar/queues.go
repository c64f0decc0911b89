package sidecar

import (
	"cmp"
	"context"
	"time"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/internal/keyorder"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// upstreamPatience is how long the first message of a new topic waits to learn
// the upstream's queue count. Longer would make an upstream that is away felt by
// local producers.
const upstreamPatience = 300 * time.Millisecond

// queueCounts decides how many queues a local topic has: as many as upstream,
// so that one local queue feeds one upstream queue, else the configured number.
type queueCounts struct {
	lanes    *lanes.Set
	topics   *topics.Table
	keys     *keyorder.Table
	fallback int
	bridged  func(topic string) bool // see Sidecar.isBridged
}

// upstream asks the upstreams that a topic would go to.
func (q *queueCounts) upstream(ctx context.Context, topic string) (int, bool) {
	if !lanes.Forwarded(topic) {
		return 0, false
	}
	if q.bridged(topic) {
		return 1, true
	}
	ctx, cancel := context.WithTimeout(ctx, upstreamPatience)
	defer cancel()
	return q.lanes.Queues(ctx, topic)
}

// forTopic is the queue count for a topic that is about to be created.
func (q *queueCounts) forTopic(topic string) int {
	if n, ok := q.upstream(context.Background(), topic); ok {
		return n
	}
	return q.fallback
}

// settled is the queue count of a local topic, which is made when there is none:
// asked twice, an upstream might answer once only, and a queue chosen by the one
// count might not be there by the other. Topics that lanes do not forward are
// left to the engine.
func (q *queueCounts) settled(table *topics.Table, topic string) int {
	t, ok := table.Get(topic)
	if !ok {
		if !lanes.Forwarded(topic) || message.IsSendForbidden(topic) {
			return 1
		}
		var err error
		if t, err = table.Ensure(topics.ReadWrite(topic, q.forTopic(topic))); err != nil {
			return 1
		}
	}
	return int(t.WriteQueueNums)
}

// ensure creates a topic for a route request, so that a consumer has its queues before the first send. A tool that
// only inspects the route creates no topic that the upstream does not know.
func (q *queueCounts) ensure(ctx context.Context, topic string, inspecting bool) (*topics.Topic, bool) {
	n, known := q.upstream(ctx, topic)
	if !known && (inspecting || !lanes.Forwarded(topic) || topics.Internal(topic)) {
		return nil, false
	}
	t, err := q.topics.Ensure(topics.ReadWrite(topic, cmp.Or(n, q.fallback)))
	return t, err == nil
}
