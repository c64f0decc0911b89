package client

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// overdueWait is how long a send waits for the refresh of a route that has not been used for a while.
	overdueWait = 2 * time.Second
	// unwatchedUses is how many uses after a pause do not start the masterWatch, whose connections would cost more than they do.
	unwatchedUses = 32
	// burstTime is the time within which uses count as one, such as those of many topics after a linger.
	burstTime = 50 * time.Millisecond
)

// UseRoute tells a client with Options.Quiet that a topic is in use, as PublishRoute does. If its known route is
// older than RouteInterval, the client refreshes it in the background. Under steady use it watches for fail-overs.
// At a Sluice name server, that one request also renews all other routes that have not changed.
func (c *Client) UseRoute(topic string) { c.useRoute(c.ns.wrap(topic)) }

// useRoute returns the refresh in progress if the route is too old to be used meanwhile, and else nil.
func (c *Client) useRoute(topic string) *routeRefresh {
	if !c.o.Quiet {
		return nil
	}
	c.use.record(c.o.RouteInterval)
	c.routes.mu.Lock()
	defer c.routes.mu.Unlock()
	if entry, known := c.routes.routes[topic]; known && time.Since(entry.askedAt) >= c.o.RouteInterval {
		r := c.startRefreshLocked(topic, nil)
		r.overdue, r.confirmable = time.Since(entry.askedAt) >= c.o.RouteInterval+overdueWait, entry.version != 0
		entry.askedAt = time.Now() // a failure must not cause a request at each use
		c.routes.routes[topic] = entry
	}
	if r := c.routes.refreshing[topic]; r != nil && r.overdue {
		return r
	}
	return nil
}

// currentRoute is Route for a sender. After an idle time it waits a moment for the refresh, because a broker that
// operators have taken out of the route may still accept messages.
func (c *Client) currentRoute(ctx context.Context, topic string) (*Route, error) {
	if r := c.useRoute(topic); r != nil {
		select {
		case <-r.done:
		case <-c.MasterChanged():
		case <-time.After(overdueWait - time.Since(r.began)):
		case <-ctx.Done():
		}
	}
	return c.route(ctx, topic)
}

// routeUse has the time of the last call of UseRoute. The zero value is ready, and safe for concurrent use.
type routeUse struct {
	last      atomic.Pointer[time.Time]
	counted   atomic.Pointer[time.Time] // the last use that has lowered unwatched
	unwatched atomic.Int64              // uses left until the watch starts
	event     broadcast
}

func (u *routeUse) record(pause time.Duration) {
	now := time.Now()
	last := u.last.Swap(&now)
	if last != nil && now.Sub(*last) >= pause {
		u.unwatched.Store(unwatchedUses)
	}
	if counted := u.counted.Load(); counted == nil || now.Sub(*counted) >= burstTime {
		u.counted.Store(&now)
		u.unwatched.Add(-1)
	}
	if u.unwatched.Load() <= 0 {
		u.event.notify()
	}
}

// watch starts the masterWatch without waiting for more uses.
func (u *routeUse) watch() {
	u.unwatched.Store(0)
	u.event.notify()
}

// awaitUse waits while a quiet client is not in steady use. It reports whether ctx is still alive.
func (c *Client) awaitUse(ctx context.Context) bool {
	if c.o.Quiet {
		used := c.use.event.next().Done()
		if last := c.use.last.Load(); last == nil || time.Since(*last) >= c.o.RouteInterval || c.use.unwatched.Load() > 0 {
			select {
			case <-used:
			case <-ctx.Done():
			}
		}
	}
	return ctx.Err() == nil
}
