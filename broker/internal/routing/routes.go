package routing

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	routelookup "github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// MaxRouteAge is how long what name servers say of a topic's queues is taken for true.
	MaxRouteAge = time.Second
	maxQueuesOf = 10_000 // topics remembered
	askTimeout  = 3 * time.Second
)

// Routes finds the queues of topics that can be read, on all brokers: this one's where
// there is no name server.
type Routes struct {
	registrar *Registrar
	names     routelookup.Servers
	mu        sync.Mutex
	known     map[string]Route
}

type Route struct {
	*routelookup.Route
	ReadQueues []protocol.MessageQueue // as Apache's clients name them
	Leaders    []protocol.MessageQueue // of a static topic: queues, with the names of their brokers
	until      time.Time
}

func NewRoutes(r *Registrar) *Routes {
	return &Routes{registrar: r, names: routelookup.Servers{Addrs: r.servers, Timeout: askTimeout / 3, LastTimeout: askTimeout}}
}

// Broker returns this broker's name.
func (r *Routes) Broker() string { return r.registrar.header.BrokerName }

// Call sends a request to another broker or a name server, and returns the response.
func (r *Routes) Call(ctx context.Context, address string, req *protocol.Command) (*protocol.Command, error) {
	return r.registrar.client.Call(ctx, address, req)
}

// Cluster returns a route that lists all brokers of this broker's cluster.
func (r *Routes) Cluster(ctx context.Context) (Route, error) {
	return r.Lookup(ctx, r.registrar.header.ClusterName) // each broker has this topic
}

// ReadQueues returns the queues of a topic, none when nobody knows it. While no name server can be
// reached it says what it said last.
func (r *Routes) ReadQueues(ctx context.Context, topic string) ([]protocol.MessageQueue, error) {
	if len(r.registrar.servers) == 0 {
		return r.own(topic), nil
	}
	route, err := r.Lookup(ctx, topic)
	return route.ReadQueues, err
}

// masterOf returns the address of the master of a broker that has a static topic.
func (r *Routes) masterOf(ctx context.Context, topic, broker string) (string, error) {
	route, err := r.Lookup(ctx, topic)
	if err != nil || route.Broker(broker).Address == "" {
		return "", cmp.Or(err, errors.New("the route has no master of that name"))
	}
	return route.Broker(broker).Address, nil
}

func (r *Routes) Lookup(ctx context.Context, topic string) (Route, error) {
	r.mu.Lock()
	last, known := r.known[topic]
	r.mu.Unlock()
	if known && time.Now().Before(last.until) {
		return last, nil
	}
	route, err := r.Fetch(ctx, topic)
	if err != nil {
		if known {
			return last, nil
		}
		return route, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.known) >= maxQueuesOf || r.known == nil {
		r.known = map[string]Route{}
	}
	route.until = time.Now().Add(MaxRouteAge)
	r.known[topic] = route
	return route, nil
}

func (r *Routes) own(name string) (queues []protocol.MessageQueue) {
	if topic, ok := r.registrar.topics.Get(name); ok && topic.Readable {
		queues = routelookup.Queues{}.Append(name, r.Broker(), topic.ReadQueueNums)
	}
	return queues
}

// Fetch asks the name servers. A topic that none of them knows has an empty route.
func (r *Routes) Fetch(ctx context.Context, topic string) (Route, error) {
	route, _, err := r.names.Route(ctx, topic, func(ctx context.Context, server string) (*protocol.Command, error) {
		return r.Call(ctx, server, protocol.NewRequest(protocol.GetRouteInfoByTopic,
			&protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true}, nil))
	})
	switch {
	case errcode.Is(err, protocol.TopicNotExist):
		return Route{Route: new(routelookup.Route)}, nil
	case err != nil:
		return Route{}, err
	case !route.Static:
		return Route{Route: route, ReadQueues: route.Readable()}, nil
	}
	found := Route{Route: route, Leaders: route.Data.LogicalQueues(topic)}
	for _, q := range found.Leaders {
		q.BrokerName = protocol.LogicalBrokerName(route.Data.TopicQueueMappingByBroker[q.BrokerName].Scope)
		found.ReadQueues = append(found.ReadQueues, q)
	}
	return found, nil
}

// OtherMasters implements fleet.Options.Peers.
func (r *Routes) OtherMasters(ctx context.Context) (map[string]fleet.Caller, error) {
	peers := map[string]fleet.Caller{}
	if len(r.registrar.servers) == 0 {
		return peers, nil
	}
	route, err := r.Cluster(ctx)
	if err != nil {
		return nil, err
	}
	for _, b := range route.Brokers {
		peers[b.Name] = func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
			if b.Address == "" {
				return nil, errors.New("it has no master")
			}
			return r.Call(ctx, b.Address, req)
		}
	}
	delete(peers, r.Broker())
	return peers, nil
}
