package routing

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	routelookup "github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// MaxRouteAge is how long a cached route is used.
	MaxRouteAge     = time.Second
	maxCachedTopics = 10_000
	lookupTimeout   = 3 * time.Second
)

// Routes looks up the routes of topics at the name servers, and calls the brokers in them. It is safe for concurrent use.
type Routes struct {
	registrar   *Registrar
	nameServers routelookup.Servers
	mu          sync.Mutex
	cache       map[string]Route
}

// A Route is a topic's route with its queues on all brokers. Callers share it, and must not change it.
type Route struct {
	*routelookup.Route
	ReadQueues []protocol.MessageQueue // as Apache's clients name them
	Leaders    []protocol.MessageQueue // of a static topic: ReadQueues, with the names of their brokers
	expires    time.Time
}

// NewRoutes returns the Routes that use the name servers and the connections of r.
func NewRoutes(r *Registrar) *Routes {
	return &Routes{registrar: r, nameServers: routelookup.Servers{Addrs: r.servers, Timeout: lookupTimeout / 3, LastTimeout: lookupTimeout}}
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

// ReadQueues returns the readable queues of a topic on all brokers, or none if the topic is unknown. Without name
// servers it returns this broker's.
func (r *Routes) ReadQueues(ctx context.Context, topic string) ([]protocol.MessageQueue, error) {
	if len(r.registrar.servers) == 0 {
		return r.localQueues(topic), nil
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

// Lookup returns a topic's route, from the cache if it is younger than MaxRouteAge. While no name server is
// reachable, it returns the cached route whatever its age.
func (r *Routes) Lookup(ctx context.Context, topic string) (Route, error) {
	r.mu.Lock()
	last, cached := r.cache[topic]
	r.mu.Unlock()
	if cached && time.Now().Before(last.expires) {
		return last, nil
	}
	route, err := r.Fetch(ctx, topic)
	if err != nil {
		if cached {
			return last, nil
		}
		return route, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.cache) >= maxCachedTopics || r.cache == nil {
		r.cache = map[string]Route{}
	}
	route.expires = time.Now().Add(MaxRouteAge)
	r.cache[topic] = route
	return route, nil
}

func (r *Routes) localQueues(name string) (queues []protocol.MessageQueue) {
	if topic, ok := r.registrar.topics.Get(name); ok && topic.Readable {
		queues = routelookup.Queues{}.Append(name, r.Broker(), topic.ReadQueueNums)
	}
	return queues
}

// Fetch is Lookup without the cache. A topic that no name server knows has an empty route.
func (r *Routes) Fetch(ctx context.Context, topic string) (Route, error) {
	route, _, err := r.nameServers.Route(ctx, topic, func(ctx context.Context, server string) (*protocol.Command, error) {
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

// Changes passes on an edge's request with routelookup.FieldChanges. It returns the changes at the name server that
// has the edge's version, or none.
func (r *Routes) Changes(ctx context.Context, from *protocol.Command) routelookup.Changes {
	since := routelookup.ChangesOf(from).Version
	results := make(chan routelookup.Changes, len(r.registrar.servers))
	for _, server := range r.registrar.servers { // all at once, so that a silent one delays only its own edges
		go func() {
			req := protocol.NewRequest(protocol.GetRouteInfoByTopic, &protocol.GetRouteInfoRequest{Topic: routelookup.ProbeTopic}, nil)
			req.AddField(protocol.FieldMastersSeen, "0")
			req.AddField(routelookup.FieldChanges, strconv.FormatUint(since, 10))
			resp, err := r.Call(ctx, server, req)
			if err != nil {
				resp = new(protocol.Command)
			}
			results <- routelookup.ChangesOf(resp)
		}()
	}
	for range r.registrar.servers {
		if changes := <-results; changes.Covers(since) {
			return changes
		}
	}
	return routelookup.Changes{}
}

// OtherMasters returns a caller for each other master of the cluster, by name. It implements fleet.Options.Peers.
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

// Topics returns the topics of all brokers, from the first name server that responds. It implements fleet.Options.Topics.
func (r *Routes) Topics(ctx context.Context) (names []string, err error) {
	for _, server := range r.registrar.servers {
		var list protocol.TopicList
		call := fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
			return r.Call(ctx, server, req)
		})
		err = call.Decode(ctx, protocol.NewRequest(protocol.GetAllTopicListFromNameServer, nil, nil), &list)
		if err == nil {
			return list.TopicList, nil
		}
	}
	return nil, err
}
