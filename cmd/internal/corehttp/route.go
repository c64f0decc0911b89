package corehttp

import (
	"context"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const maxCachedRoutes = 16384

// A routeCache has the routes of topics, with the broker groups that are away. All callers share it, because the Door
// has checked their right to a topic.
type routeCache struct {
	servers *lookup.Servers
	client  *remoting.Client

	mu      sync.Mutex
	byTopic map[string]cachedRoute
}

type cachedRoute struct {
	*lookup.Route
	checked time.Time
}

// get implements session.Options.Route.
func (c *routeCache) get(ctx context.Context, topic string, maxAge time.Duration) (*lookup.Route, error) {
	c.mu.Lock()
	last := c.byTopic[topic]
	c.mu.Unlock()
	if time.Since(last.checked) < maxAge {
		return last.Route, nil
	}
	route, err := c.ask(ctx, topic)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case errcode.Is(err, protocol.TopicNotExist):
		delete(c.byTopic, topic)
		return &lookup.Route{Topic: topic}, nil
	case err != nil && (last.Route == nil || ctx.Err() != nil):
		// The code of a name server's rejection would pass for one of the client's request.
		return nil, protocol.Errorf(protocol.ServiceNotAvailable, "cannot look up the brokers of topic %s: %v", topic, err)
	case err != nil:
		route = last.Route
	case route.Static:
		return nil, protocol.Errorf(protocol.InvalidParameter, "topic %s is static, and only RocketMQ clients can use it", topic)
	}
	if c.byTopic == nil || len(c.byTopic) >= maxCachedRoutes {
		c.byTopic = map[string]cachedRoute{}
	}
	c.byTopic[topic] = cachedRoute{route, time.Now()}
	return route, nil
}

// ask returns a topic's route from the name servers.
func (c *routeCache) ask(ctx context.Context, topic string) (*lookup.Route, error) {
	route, _, err := c.servers.Route(ctx, topic, func(ctx context.Context, server string) (*protocol.Command, error) {
		h := &protocol.GetRouteInfoRequest{Topic: topic, AcceptStandardJSONOnly: true, WithAbsent: true}
		return c.client.Call(ctx, server, protocol.NewRequest(protocol.GetRouteInfoByTopic, h, nil))
	})
	return route, err
}
