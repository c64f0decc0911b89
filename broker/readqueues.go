package broker

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	routelookup "github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// queuesFresh is how long what name servers say of a topic's queues is taken for true.
	queuesFresh = time.Second
	maxQueuesOf = 10_000 // topics remembered
	askTimeout  = 3 * time.Second
)

// readQueues finds the queues of topics that can be read, on all brokers: this one's where
// there is no name server.
type readQueues struct {
	*registrar
	names routelookup.Servers
	mu    sync.Mutex
	known map[string]knownQueues
}

type knownQueues struct {
	*routelookup.Route
	queues  []protocol.MessageQueue // as Apache's clients name them
	leaders []protocol.MessageQueue // of a static topic: queues, with the names of their brokers
	until   time.Time
}

func newReadQueues(r *registrar) *readQueues {
	return &readQueues{registrar: r, names: routelookup.Servers{Addrs: r.servers, Timeout: askTimeout / 3, LastTimeout: askTimeout}}
}

// of returns the queues of a topic, none when nobody knows it. While no name server can be
// reached it says what it said last.
func (r *readQueues) of(ctx context.Context, topic string) ([]protocol.MessageQueue, error) {
	if len(r.servers) == 0 {
		return r.own(topic), nil
	}
	route, err := r.route(ctx, topic)
	return route.queues, err
}

// masterOf returns the address of the master of a broker that has a static topic.
func (r *readQueues) masterOf(ctx context.Context, topic, broker string) (string, error) {
	route, err := r.route(ctx, topic)
	if err != nil || route.Broker(broker).Address == "" {
		return "", cmp.Or(err, errors.New("the route has no master of that name"))
	}
	return route.Broker(broker).Address, nil
}

func (r *readQueues) route(ctx context.Context, topic string) (knownQueues, error) {
	r.mu.Lock()
	last, known := r.known[topic]
	r.mu.Unlock()
	if known && time.Now().Before(last.until) {
		return last, nil
	}
	route, err := r.ask(ctx, topic)
	if err != nil {
		if known {
			return last, nil
		}
		return route, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.known) >= maxQueuesOf || r.known == nil {
		r.known = map[string]knownQueues{}
	}
	route.until = time.Now().Add(queuesFresh)
	r.known[topic] = route
	return route, nil
}

func (r *readQueues) own(name string) (queues []protocol.MessageQueue) {
	if topic, ok := r.topics.Get(name); ok && topic.Readable {
		queues = routelookup.Queues{}.Append(name, r.header.BrokerName, topic.ReadQueueNums)
	}
	return queues
}

// ask asks the name servers. A topic that none of them knows has an empty route.
func (r *readQueues) ask(ctx context.Context, topic string) (knownQueues, error) {
	route, _, err := r.names.Route(ctx, topic, func(ctx context.Context, server string) (*protocol.Command, error) {
		return r.client.Call(ctx, server, protocol.NewRequest(protocol.GetRouteInfoByTopic,
			&protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true}, nil))
	})
	switch {
	case errcode.Is(err, protocol.TopicNotExist):
		return knownQueues{Route: new(routelookup.Route)}, nil
	case err != nil:
		return knownQueues{}, err
	case !route.Static:
		return knownQueues{Route: route, queues: route.Readable()}, nil
	}
	found := knownQueues{Route: route, leaders: route.Data.LogicalQueues(topic)}
	for _, q := range found.leaders {
		q.BrokerName = protocol.LogicalBrokerName(route.Data.TopicQueueMappingByBroker[q.BrokerName].Scope)
		found.queues = append(found.queues, q)
	}
	return found, nil
}
