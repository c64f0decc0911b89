package sidecar

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

const (
	// growthTimeout bounds the upstream queries of one pass.
	growthTimeout = 10 * time.Second
	// An upstream that gives no queue count for a topic is asked again after a pause that doubles.
	minGrowthPause, maxGrowthPause = 4 * time.Second, 10 * time.Minute
	// maxOvertakenBacklog is the largest backlog at which a topic grows if its stream lets new
	// messages overtake. They would wait behind the barrier of the change.
	maxOvertakenBacklog = 1000
)

// queueGrowth gives local topics more queues when their upstream has more. It asks about a topic
// when forwarding has advanced, because the sender then has the route at hand.
// keyorder.Table.MayGrow says which topics qualify.
type queueGrowth struct {
	counts *queueCounts
	spool  *spool.Spool
	order  func(topic string) streams.Order
	log    *slog.Logger

	// Owned by the caller of pass.
	topics  map[string]*growthState
	settled int64 // the dispatched log offset of the last pass that left nothing to do
}

type growthState struct {
	forwarded, backlog int64 // summed over the forwarding cursors
	askedAt            int64 // forwarded at the last query
	failures           int
	notBefore          time.Time
}

// pass grows the topics that are due. Calls must not overlap.
func (g *queueGrowth) pass(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, growthTimeout)
	defer cancel()
	dispatched := g.spool.Dispatched()
	if dispatched == g.settled {
		return
	}
	g.measure()
	idle := true
	for topic, state := range g.topics {
		if state.forwarded != state.askedAt && !time.Now().Before(state.notBefore) && ctx.Err() == nil {
			g.follow(ctx, topic, state)
		}
		idle = idle && state.backlog == 0
	}
	if idle && ctx.Err() == nil {
		g.settled = dispatched
	}
}

func (g *queueGrowth) state(topic string) *growthState {
	if g.topics[topic] == nil {
		g.topics[topic] = &growthState{}
	}
	return g.topics[topic]
}

// measure reads the forwarding cursors of all topics.
func (g *queueGrowth) measure() {
	for topic, state := range g.topics {
		if _, ok := g.counts.topics.Get(topic); !ok {
			delete(g.topics, topic)
		}
		state.forwarded, state.backlog = 0, 0
	}
	for q := range g.spool.Queues() {
		for _, c := range q.Cursors() {
			if !strings.HasPrefix(c.Name(), streams.GroupCursor) {
				state, at := g.state(q.Topic()), c.Offset()
				state.forwarded, state.backlog = state.forwarded+at, state.backlog+max(q.DispatchedMax()-at, 0)
			}
		}
	}
}

// start records where forwarding stands, so that a restart does not ask about every topic.
func (g *queueGrowth) start() {
	g.topics, g.settled = map[string]*growthState{}, -1
	g.measure()
	for _, state := range g.topics {
		state.askedAt = state.forwarded
	}
}

// follow is grow with a pause after each query that had no result.
func (g *queueGrowth) follow(ctx context.Context, topic string, state *growthState) {
	if g.grow(ctx, topic, state) {
		state.askedAt, state.failures = state.forwarded, 0
		return
	}
	state.notBefore = time.Now().Add(wake.Backoff{Min: minGrowthPause, Max: maxGrowthPause}.Delay(state.failures))
	state.failures++
}

// grow raises a topic's queue count to its upstream's. It returns false if it has to be repeated.
func (g *queueGrowth) grow(ctx context.Context, topic string, state *growthState) bool {
	if !lanes.Forwarded(topic) || message.IsSystemTopic(topic) || topic == streams.GapTopic || !g.counts.keys.MayGrow(topic) {
		return true
	}
	if t, ok := g.counts.topics.Get(topic); !ok || t.WriteQueueNums == 1 {
		return true // a single queue keeps all messages in order, and producers may rely on that
	}
	overtakes := slices.Contains([]streams.Order{streams.OrderKey, streams.LatestWins}, g.order(topic))
	if overtakes && state.backlog > maxOvertakenBacklog {
		return true // forwarding will advance again
	}
	queues, ok := g.counts.lanes.Queues(ctx, topic)
	if !ok {
		return false
	}
	grown, err := g.counts.keys.Grow(topic, int32(queues))
	if err != nil {
		g.log.Warn("cannot give the topic its upstream's queue count; keeping the old count", "topic", topic, "queues", queues, "err", err)
		return false
	}
	if grown {
		g.log.Info("raised the topic's queue count to its upstream's", "topic", topic, "queues", queues)
	}
	return true
}
