package sidecar

import (
	"context"
	"log/slog"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sidecar/internal/keyorder"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/http/httpapi"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
)

// topicInterval is the time between two passes of topic maintenance.
const topicInterval = 2 * time.Second

// topicKeeper holds the parts that look after local topics: their queue counts, the order of
// their keys, and whether anything reads them.
type topicKeeper struct {
	counts queueCounts
	growth queueGrowth
	router *upstream.Router
	log    *slog.Logger
}

// openTopics must follow the engine and precede the lanes, which ask for barriers.
func (s *Sidecar) openTopics(o Options, sp *spool.Spool) (err error) {
	k, fsys := &s.topics, o.FS
	if fsys == nil {
		fsys = segment.OS()
	}
	k.log, k.counts.fallback, k.counts.topics = o.Logger, o.DefaultQueues, s.engine.Topics()
	k.counts.bridged = s.isBridged
	var suspended func() error
	if o.Replication != nil {
		suspended = sp.Suspended
	}
	k.counts.keys, err = keyorder.Open(keyorder.Options{
		FS: fsys, Path: filepath.Join(o.Dir, "config", "keyOrder.json"), Spool: sp, Topics: k.counts.topics,
		DefaultQueues: o.DefaultQueues, Logger: o.Logger, Suspended: suspended, ByOrigin: s.ordersByOrigin,
	})
	k.growth = queueGrowth{
		counts: &k.counts, spool: sp, log: o.Logger,
		order: func(topic string) streams.Order { return s.router.Streams.Policy(topic).Order },
	}
	k.growth.start()
	k.router = s.router
	return err
}

// ordersByOrigin reports whether this sidecar replays a topic's requests at their server, and the topic's stream
// names no ordering key of its own.
func (s *Sidecar) ordersByOrigin(topic string) bool {
	features := s.router.Features()
	return !s.router.Streams.Policy(topic).HasOwnKey() &&
		slices.ContainsFunc(s.router.Lanes.Readers(topic), func(upstream string) bool { return features[upstream].Replays })
}

// isBridged reports whether a topic leads from the MQTT input to an MQTT server, and its stream names no ordering key of
// its own. Only a single queue keeps both the order of each client and that of each MQTT topic.
func (s *Sidecar) isBridged(topic string) bool {
	features := s.router.Features()
	return s.devices.mqtt != nil && slices.ContainsFunc(s.settings.Load().MQTT.Routes, func(r mqtt.Route) bool { return r.Topic == topic }) &&
		!s.router.Streams.Policy(topic).HasOwnKey() &&
		slices.ContainsFunc(s.router.Lanes.Readers(topic), func(upstream string) bool { return features[upstream].MQTT })
}

// rekeyedTopics returns the topics that would get another ordering key.
func (s *Sidecar) rekeyedTopics(next streams.Settings) (rekeyed []string) {
	if reflect.DeepEqual(next.Policies, s.settings.Load().Streams.Policies) {
		return nil
	}
	index := next.Index()
	for topic := range s.engine.Topics().View().All() {
		was, will := s.router.Streams.Policy(topic), index.Of(topic).WithDefaults(0)
		if was.OrderingKey != will.OrderingKey || was.KeyField != will.KeyField {
			rekeyed = append(rekeyed, topic)
		}
	}
	return rekeyed
}

// requestQueue is the engine's broker.Options.RequestQueue.
func (k *topicKeeper) requestQueue(topic string, properties []byte) (id int32, ok bool, err error) {
	return k.counts.keys.OriginQueue(topic, origin.Of(properties), func() string { return httpapi.SeriesOf(properties) })
}

// run maintains the topics until ctx ends.
func (k *topicKeeper) run(ctx context.Context) error {
	ticker := k.growth.spool.Activity().NewTicker(topicInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.Next():
		}
		k.router.Unrouted.LogNew(ctx)
		k.growth.pass(ctx)
		if err := k.counts.keys.Prune(); err != nil {
			k.log.Debug("cannot remove barriers that are no longer needed; retrying", "err", err)
		}
	}
}

// update is the engine's broker.Options.UpdateTopics.
func (k *topicKeeper) update(configs []protocol.TopicConfig, apply func() error) error {
	return k.counts.keys.Update(configs, apply)
}

// announce returns a topic as a client may be told it, which may select queues by key from then on.
func (k *topicKeeper) announce(name string) (*topics.Topic, bool) {
	if lanes.Forwarded(name) {
		if err := k.counts.keys.EndGrowth(name); err != nil {
			k.log.Debug("cannot save that a client has the queue count; retrying at the next route request", "topic", name, "err", err)
		}
	}
	topic, ok := k.counts.topics.Get(name)
	if err := k.counts.keys.Announce(name); err != nil {
		k.log.Warn("cannot save a barrier; keys that the client moves may overtake their backlog", "topic", name, "err", err)
	}
	return topic, ok
}

// barrier is the lanes' Options.Barrier.
func (k *topicKeeper) barrier(upstream string, q *spool.Queue) int64 {
	at := k.counts.keys.Barrier(upstream, q)
	if at != math.MaxInt64 && k.growth.order(q.Topic()) == streams.OrderNone {
		return math.MaxInt64
	}
	return at
}

// topicGate is the engine's broker.Gate: the streams, and the removal of a deleted topic's state.
type topicGate struct {
	*streams.Table
	keeper *topicKeeper
}

// Level returns the level that the stream of a topic asks for, and its time limit, for repeated sends.
func (g topicGate) Level(topic string) (protocol.Level, time.Duration) {
	p := g.Of(topic).Policy()
	return p.Ack, p.AckTimeout
}

// RetainedFrom returns where the messages begin that a stream's retain_for keeps for a group. The group
// starts there even if it connects before the streams have given it an offset.
func (topicGate) RetainedFrom(group string, q *spool.Queue) (int64, bool) {
	for _, cursor := range q.Cursors() {
		if cursor.Name() == streams.GroupCursor+group {
			return cursor.Offset(), true
		}
	}
	return 0, false
}

// DeleteTopic implements broker.Gate.
func (g topicGate) DeleteTopic(topic string, remove func() error) error {
	if err := g.Table.DeleteTopic(topic, remove); err != nil {
		return err
	}
	g.keeper.router.Unrouted.Forget(topic)
	return g.keeper.counts.keys.Forget(topic)
}
