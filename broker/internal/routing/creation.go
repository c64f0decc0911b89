package routing

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	routelookup "github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// CreationTimeout is the longest time for which unresponsive name servers may delay a topic's first message. The
// caller applies it to Admit and AwaitRoute together.
const CreationTimeout = 500 * time.Millisecond

// A CreationCheck keeps sends from creating a topic that belongs to an absent broker. Apache's clients and earlier
// releases find no route for such a topic, and assume that it is new. It is safe for concurrent use.
type CreationCheck struct {
	routes *Routes
	waits  *rate.Limiter // limits the waits of AwaitRoute

	mu sync.Mutex
	// rejected has the topics that stay rejected when their broker is back, because producers keep using the
	// template's route for a while. Other topics may spread over the brokers with their first messages.
	rejected map[string]bool
}

// NewCreationCheck returns a CreationCheck that consults the name servers of routes.
func NewCreationCheck(routes *Routes) *CreationCheck {
	const waitsPerSecond, burst = 1, 10
	return &CreationCheck{routes: routes, waits: rate.NewLimiter(waitsPerSecond, burst)}
}

// AwaitRoute waits until a name server has a new topic, because its producer may ask for the queues next.
// It does not wait while topics are created in bulk, which would cost each of them a BatchInterval.
func (c *CreationCheck) AwaitRoute(ctx context.Context) {
	if c.waits.Allow() {
		c.routes.registrar.awaitServers(ctx, false) // the others are updated at the same time, and one may not respond
	}
}

// Admit returns an error if a send must not create the topic on this broker. It returns nil if no name server responds.
func (c *CreationCheck) Admit(ctx context.Context, topic string) error {
	brokers, _ := c.routes.brokersOf(ctx, topic)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range brokers {
		switch {
		case b.Name == c.routes.Broker(): // the topic has just been created or deleted here
		case b.Address == "":
			if c.rejected == nil || len(c.rejected) >= maxCachedTopics {
				c.rejected = map[string]bool{}
			}
			c.rejected[topic] = true
			return protocol.Errorf(protocol.ServiceNotAvailable, "topic[%s] exists elsewhere: %v", topic, routelookup.AwayError(b.Name))
		case c.rejected[topic]:
			return protocol.Errorf(protocol.TopicNotExist, "topic[%s] is on broker %s; the sender's route is out of date", topic, b.Name)
		}
	}
	delete(c.rejected, topic)
	return nil
}

// brokersOf returns a topic's brokers. It asks only name servers at which this broker is registered.
func (r *Routes) brokersOf(ctx context.Context, topic string) ([]*routelookup.Broker, error) {
	route, _, err := r.nameServers.Route(ctx, topic, func(ctx context.Context, server string) (*protocol.Command, error) {
		if !r.registrar.registeredAt(server) {
			return nil, remoting.ErrNotSent
		}
		h := &protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true, WithAbsent: true}
		return r.Call(ctx, server, protocol.NewRequest(protocol.GetRouteInfoByTopic, h, nil))
	})
	if err != nil {
		return nil, err
	}
	return route.Brokers, nil
}

// Exists reports whether any broker has a topic, even one that is away.
func (r *Routes) Exists(ctx context.Context, topic string) (bool, error) {
	brokers, err := r.brokersOf(ctx, topic)
	if errcode.Is(err, protocol.TopicNotExist) {
		return false, nil
	}
	return len(brokers) > 0, err
}

// IsFirstMaster reports whether the name servers list no master of the cluster whose name sorts before this broker's.
func (r *Routes) IsFirstMaster(ctx context.Context) bool {
	route, err := r.Fetch(ctx, r.registrar.header.ClusterName)
	return err == nil && !slices.ContainsFunc(route.Brokers, func(b *routelookup.Broker) bool { return b.Address != "" && b.Name < r.Broker() })
}

// FirstBroker returns the first by name of a topic's brokers, even if it is away.
func (r *Routes) FirstBroker(ctx context.Context, topic string) (first string, err error) {
	brokers, err := r.brokersOf(ctx, topic)
	for _, b := range brokers {
		first = min(cmp.Or(first, b.Name), b.Name)
	}
	return first, err
}
