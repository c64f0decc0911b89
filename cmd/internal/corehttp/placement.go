package corehttp

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
)

// This file selects the queue of each message that is sent.

// A part is the messages of a request that go to one broker group.
type part struct {
	broker  *lookup.Broker
	indexes []int // in the request, rising
}

// writableRoute returns the broker groups to which a topic's messages may go. For a topic that does not exist, that is
// the one group on which every host creates it. keyed says that the request has an idempotency key, so that the choice
// must not depend on which groups are away.
func (b *Brokers) writableRoute(ctx context.Context, topic string, maxAge time.Duration, keyed bool) (*lookup.Route, error) {
	route, err := b.routes.get(ctx, topic, maxAge)
	exists := err == nil && len(route.Brokers) > 0
	if err == nil && !exists {
		route, err = b.routes.get(ctx, message.TopicAutoCreate, maxAge)
	}
	if err != nil {
		return nil, err
	}
	brokers := slices.DeleteFunc(slices.Clone(route.Brokers), func(g *lookup.Broker) bool { return g.Write == 0 })
	switch {
	case len(brokers) == 0 && exists:
		return nil, protocol.Errorf(protocol.NoPermission, "topic %s has no writable queue", topic)
	case len(brokers) == 0:
		return nil, b.explainMissing(ctx, topic)
	case exists:
		return &lookup.Route{Topic: topic, Brokers: brokers}, nil
	case !keyed:
		brokers = b.Sessions.PreferResponsive(brokers)
	}
	creator := *brokers[message.QueueOf([]byte(topic), len(brokers))]
	if lookup.IsCommandTopic(topic) {
		creator = *brokers[0]
		creator.Write = 1
	}
	return &lookup.Route{Topic: topic, Brokers: []*lookup.Broker{&creator}}, nil
}

// explainMissing returns the error for a topic that no broker has or creates. It is permanent only if a master has
// registered, which each does with a topic of the cluster's name.
func (b *Brokers) explainMissing(ctx context.Context, topic string) error {
	cluster, err := b.routes.get(ctx, b.o.Cluster, 0)
	switch {
	case err != nil:
		return err
	case !slices.ContainsFunc(cluster.Brokers, func(g *lookup.Broker) bool { return g.Address != "" }):
		return ingest.Unavailable(errors.New("no broker is registered at the name servers as a master"))
	}
	return protocol.Errorf(protocol.TopicNotExist, "topic %s does not exist, and no broker creates topics; run 'sluice topic create'", topic)
}

// place sets the queue of each message, and divides the messages among the broker groups of a writableRoute. An ordering
// key selects the queue that RocketMQ clients select. The other messages stay together, in the group of the idempotency key
// if there is one. All commands take the first queue, as those of 'sluice edge send' do.
func (b *Brokers) place(route *lookup.Route, messages []message.Message, key string) (parts []part) {
	queues := route.Writable()
	var home *lookup.Broker
	if key != "" {
		home = groupOfKey(route.Brokers, key)
	} else {
		candidates := b.Sessions.PreferResponsive(route.Brokers)
		home = candidates[rand.N(len(candidates))]
	}
	unordered := protocol.MessageQueue{BrokerName: home.Name, QueueID: rand.N(home.Write)}
	for i := range messages {
		q := unordered
		if lookup.IsCommandTopic(route.Topic) {
			q = queues[0]
		} else if orderingKey, ordered := message.Property(messages[i].Properties, message.PropertyShardingKey); ordered {
			q = queues.OfKey(orderingKey)
		}
		at := slices.IndexFunc(parts, func(p part) bool { return p.broker.Name == q.BrokerName })
		if at < 0 {
			at, parts = len(parts), append(parts, part{broker: route.Broker(q.BrokerName)})
		}
		messages[i].QueueID, parts[at].indexes = q.QueueID, append(parts[at].indexes, i)
	}
	return parts
}

// groupOfKey returns the broker group of an idempotency key, by rendezvous hashing: queue counts do not matter, and a
// new group takes keys from the others without moving any among them. The result must stay the same in later releases.
func groupOfKey(brokers []*lookup.Broker, key string) *lookup.Broker {
	return slices.MaxFunc(brokers, func(a, b *lookup.Broker) int {
		return cmp.Compare(xxhash.Sum64String(a.Name+"/"+key), xxhash.Sum64String(b.Name+"/"+key))
	})
}
