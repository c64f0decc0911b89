package broker

import (
	"context"
	"errors"
	"sync"
	"time"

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
	mu    sync.Mutex
	known map[string]knownQueues
}

type knownQueues struct {
	queues  []protocol.MessageQueue
	masters map[string]string       // addresses by broker name; only of a static topic
	leaders []protocol.MessageQueue // queues, with the names of their brokers; likewise
	until   time.Time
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
	if err == nil && route.masters[broker] == "" {
		err = errors.New("the route has no master of that name")
	}
	return route.masters[broker], err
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
		queues = appendQueues(nil, name, r.header.BrokerName, topic.ReadQueueNums)
	}
	return queues
}

// ask asks one name server after the other.
func (r *readQueues) ask(ctx context.Context, topic string) (knownQueues, error) {
	var errs []error
	for _, server := range r.servers {
		queues, err := r.askOne(ctx, server, topic)
		if err == nil {
			return queues, nil
		}
		errs = append(errs, err)
	}
	return knownQueues{}, errors.Join(errs...)
}

func (r *readQueues) askOne(ctx context.Context, server, topic string) (found knownQueues, err error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answer, err := r.client.Call(ctx, server, protocol.NewRequest(protocol.GetRouteInfoByTopic,
		&protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true}, nil))
	if err != nil {
		return found, err
	}
	if answer.ResponseCode() == protocol.TopicNotExist {
		return found, nil
	}
	var route protocol.TopicRouteData
	if err := errors.Join(answer.Err(), protocol.Unmarshal(answer.Body, &route)); err != nil {
		return found, err
	}
	if len(route.TopicQueueMappingByBroker) > 0 {
		return staticQueues(topic, &route), nil
	}
	for _, q := range route.QueueDatas {
		if q.Perm&protocol.PermRead != 0 {
			found.queues = appendQueues(found.queues, topic, q.BrokerName, q.ReadQueueNums)
		}
	}
	return found, nil
}

// staticQueues returns the logical queues of a static topic as Apache's clients name them, and its masters.
func staticQueues(topic string, route *protocol.TopicRouteData) knownQueues {
	found := knownQueues{queues: route.LogicalQueues(topic), leaders: route.LogicalQueues(topic), masters: map[string]string{}}
	for i, q := range found.queues {
		found.queues[i].BrokerName = protocol.LogicalBrokerName(route.TopicQueueMappingByBroker[q.BrokerName].Scope)
	}
	for _, b := range route.BrokerDatas {
		found.masters[b.BrokerName] = b.BrokerAddrs[0]
	}
	return found
}

func appendQueues(list []protocol.MessageQueue, topic, broker string, count int32) []protocol.MessageQueue {
	for id := range max(count, 0) {
		list = append(list, protocol.MessageQueue{Topic: topic, BrokerName: broker, QueueID: id})
	}
	return list
}
