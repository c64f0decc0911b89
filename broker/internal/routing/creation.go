package routing

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"

	routelookup "github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// CreationTimeout is the longest time for which silent name servers delay a topic's first message.
const CreationTimeout = 500 * time.Millisecond

// A CreationGuard keeps sends from creating a topic that belongs to a broker which is away. Apache's clients and
// earlier releases find no route for such a topic, and take it for a new one.
type CreationGuard struct {
	routes *Routes
	waits  *rate.Limiter // of AwaitRoute

	mu sync.Mutex
	// rejected has the topics that stay rejected when their broker is back, because senders go on using the
	// template's route for a while. Other topics may spread over the brokers with their first messages.
	rejected map[string]bool
}

func NewCreationGuard(routes *Routes) *CreationGuard {
	const waitsPerSecond, burst = 1, 10
	return &CreationGuard{routes: routes, waits: rate.NewLimiter(waitsPerSecond, burst)}
}

// AwaitRoute waits until a name server has a new topic, because its producer may ask for the queues next.
// It does not wait while topics come in bulk, which would cost each of them a BatchInterval.
func (g *CreationGuard) AwaitRoute(ctx context.Context) {
	if g.waits.Allow() {
		g.routes.registrar.awaitServers(ctx, false) // the others are told at the same time, and one may be silent
	}
}

// Check returns why a send must not create a topic here. It allows that if no name server responds.
func (g *CreationGuard) Check(ctx context.Context, topic string) error {
	brokers := g.brokersOf(ctx, topic)
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, b := range brokers {
		switch {
		case b.Name == g.routes.Broker(): // the topic has just been created or deleted here
		case b.Address == "":
			if g.rejected == nil || len(g.rejected) >= maxQueuesOf {
				g.rejected = map[string]bool{}
			}
			g.rejected[topic] = true
			return protocol.Errorf(protocol.ServiceNotAvailable, "topic[%s] exists elsewhere: %v", topic, routelookup.AwayError(b.Name))
		case g.rejected[topic]:
			return protocol.Errorf(protocol.TopicNotExist, "topic[%s] is on broker %s; the sender's route is out of date", topic, b.Name)
		}
	}
	delete(g.rejected, topic)
	return nil
}

// brokersOf returns a topic's brokers. It asks only name servers at which this broker is registered.
func (g *CreationGuard) brokersOf(ctx context.Context, topic string) []*routelookup.Broker {
	route, _, err := g.routes.names.Route(ctx, topic, func(ctx context.Context, server string) (*protocol.Command, error) {
		if !g.routes.registrar.registeredAt(server) {
			return nil, remoting.ErrNotSent
		}
		h := &protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true, WithAbsent: true}
		return g.routes.Call(ctx, server, protocol.NewRequest(protocol.GetRouteInfoByTopic, h, nil))
	})
	if err != nil {
		return nil
	}
	return route.Brokers
}
