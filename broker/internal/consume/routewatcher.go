package consume

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// The routes of topics with very long polls are checked every routeCheckInterval for each topicsPerInterval of them.
const (
	routeCheckInterval = 20 * time.Second
	topicsPerInterval  = 200
)

// RouteWatcher ends the very long polls of a topic when it gets queues on another broker. A downlink rarely asks for its
// route, because its link is metered, and would not read an added or returning broker for hours.
type RouteWatcher struct {
	routes *routing.Routes
	added  wake.Signal

	mu     sync.Mutex
	topics map[string]*polledTopic
}

type polledTopic struct {
	pulls  map[*heldPull]struct{} // guarded by RouteWatcher.mu
	queues int                    // of other brokers in the last route; only run uses it
	known  bool                   // a route has arrived; likewise
}

func NewRouteWatcher(routes *routing.Routes) *RouteWatcher {
	return &RouteWatcher{routes: routes, added: wake.NewSignal(), topics: map[string]*polledTopic{}}
}

// track adds or removes a pull. A nil RouteWatcher does nothing.
func (n *RouteWatcher) track(h *heldPull, held bool) {
	if n == nil || h.hold <= checkedFor {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch t := n.topics[h.queue.Topic()]; {
	case !held:
		delete(t.pulls, h)
	case t == nil:
		n.topics[h.queue.Topic()] = &polledTopic{pulls: map[*heldPull]struct{}{h: {}}}
		n.added.Notify()
	default:
		t.pulls[h] = struct{}{}
	}
}

func (n *RouteWatcher) Run(ctx context.Context) {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.added:
			wake.Sleep(ctx, 100*time.Millisecond) // a fleet that connects adds many topics
		case <-due:
			due = nil
		}
		topics := n.polled(due == nil)
		for name, t := range topics {
			if due == nil || !t.known {
				n.check(ctx, name, t)
			}
		}
		if due == nil && len(topics) > 0 {
			due = wake.Tick(routeCheckInterval * time.Duration(1+len(topics)/topicsPerInterval))
		}
	}
}

// polled returns the topics, and with prune forgets those without a pull.
func (n *RouteWatcher) polled(prune bool) map[string]*polledTopic {
	n.mu.Lock()
	defer n.mu.Unlock()
	maps.DeleteFunc(n.topics, func(_ string, t *polledTopic) bool { return prune && len(t.pulls) == 0 })
	return maps.Clone(n.topics)
}

func (n *RouteWatcher) check(ctx context.Context, name string, t *polledTopic) {
	route, err := n.routes.Fetch(ctx, name)
	if err != nil {
		return
	}
	before, known := t.queues, t.known
	t.queues, t.known = 0, true
	for _, q := range route.ReadQueues {
		if q.BrokerName != n.routes.Broker() {
			t.queues++
		}
	}
	if !known || t.queues <= before {
		return
	}
	n.mu.Lock()
	pulls := maps.Clone(t.pulls)
	n.mu.Unlock()
	for h := range pulls {
		h.rerouted.Store(true)
		h.expire()
	}
}
