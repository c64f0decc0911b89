package client

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// refreshWait is how long after the start of a refresh senders stop waiting for it.
const refreshWait = 250 * time.Millisecond

// A routeRefresh is one route query that all senders who fail meanwhile share.
type routeRefresh struct {
	began time.Time
	done  chan struct{}
	gone  bool // a broker no longer has the topic; guarded by routeTable.mu

	// Guarded by routeTable.mu.
	overdue                bool // senders wait for it; see currentRoute
	confirmable, confirmed bool // a check may replace its request, or has; see routecheck.go
}

// refreshAfter refreshes a topic's route in the background after a failed send. It returns nil if a
// new route cannot help.
func (c *Client) refreshAfter(topic string, failure error) *routeRefresh {
	if !retryable(failure) && !hasCode(failure, protocol.InvalidParameter) || errors.Is(failure, context.Canceled) {
		return nil
	}
	return c.startRefresh(topic, failure)
}

// startRefresh joins or starts the refresh of a topic's route.
func (c *Client) startRefresh(topic string, failure error) *routeRefresh {
	c.watch.suspicion.notify()
	c.routes.mu.Lock()
	defer c.routes.mu.Unlock()
	return c.startRefreshLocked(topic, failure)
}

func (c *Client) startRefreshLocked(topic string, failure error) *routeRefresh {
	r := c.routes.refreshing[topic]
	if r == nil {
		r = &routeRefresh{began: time.Now(), done: make(chan struct{})}
		c.routes.refreshing[topic] = r
		go c.runRefresh(topic, r)
	}
	r.gone = r.gone || hasCode(failure, protocol.TopicNotExist)
	return r
}

// runRefresh ends within two call timeouts for each name server, or when the client disconnects.
func (c *Client) runRefresh(topic string, r *routeRefresh) {
	defer close(r.done)
	var err error
	if since, needed := c.routes.awaitCheck(r); needed && !c.confirmAtBroker(r, since) {
		c.use.watch() // the name server in use may have failed with the master
		_, err = c.refreshSince(context.Background(), topic, since)
	}
	if errors.Is(err, ErrTopicNotFound) && c.routes.get(topic) == nil {
		c.refreshTemplates()
	}
	c.routes.mu.Lock()
	defer c.routes.mu.Unlock()
	delete(c.routes.refreshing, topic)
	if c.routes.check == r {
		c.routes.check = nil
	}
	if r.gone && errors.Is(err, ErrTopicNotFound) && !errors.Is(err, errNoMaster) {
		delete(c.routes.routes, topic) // the next send creates the topic again
	}
}

// refreshTemplates refreshes the routes that new topics borrow, which may be from before a fail-over.
func (c *Client) refreshTemplates() {
	done := make(map[string]bool)
	for _, p := range c.members.allProducers() {
		if topic := c.ns.wrap(p.o.template()); !done[topic] && c.routes.get(topic) != nil {
			done[topic] = true
			_, _ = c.RefreshRoute(context.Background(), topic) // after an error the old route stays
		}
	}
}

// wait gives the refresh a small part of the time left in ctx, so that a silent name server does not
// prevent the next attempt. It waits longer for a missing topic, which only a new route can cure.
func (r *routeRefresh) wait(ctx context.Context, failure error) {
	if r == nil {
		return
	}
	limit, share := refreshWait, time.Duration(8)
	if hasCode(failure, protocol.TopicNotExist) {
		limit, share = 8*refreshWait, 2
	}
	limit -= time.Since(r.began)
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/share)
	}
	wake.SleepOr(ctx, limit, r.done)
}
