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

// A RouteWatcher ends the very long polls of a topic when the topic gets queues on another broker. A downlink rarely
// requests its route, because its connection is metered, and would not read an added or returning broker for hours.
type RouteWatcher struct {
	routes *routing.Routes
	added  wake.Signal

	mu     sync.Mutex
	topics map[string]*polledTopic
}

type polledTopic struct {
	polls  map[*longPoll]struct{} // guarded by RouteWatcher.mu
	queues int                    // of other brokers in the last route; only Run uses it
	known  bool                   // a route has arrived; likewise
}

// NewRouteWatcher returns a RouteWatcher, which does nothing before Run.
func NewRouteWatcher(routes *routing.Routes) *RouteWatcher {
	return &RouteWatcher{routes: routes, added: wake.NewSignal(), topics: map[string]*polledTopic{}}
}

// track adds a poll that is active, and removes one that is not. It ignores short polls. A nil RouteWatcher does nothing.
func (w *RouteWatcher) track(l *longPoll, active bool) {
	if w == nil || l.wait <= checkValidity {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch t := w.topics[l.queue.Topic()]; {
	case !active:
		delete(t.polls, l)
	case t == nil:
		w.topics[l.queue.Topic()] = &polledTopic{polls: map[*longPoll]struct{}{l: {}}}
		w.added.Notify()
	default:
		t.polls[l] = struct{}{}
	}
}

// Run checks the routes until ctx ends.
func (w *RouteWatcher) Run(ctx context.Context) {
	var due <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.added:
			wake.Sleep(ctx, 100*time.Millisecond) // a fleet that connects adds many topics
		case <-due:
			due = nil
		}
		topics := w.polled(due == nil)
		for name, t := range topics {
			if due == nil || !t.known {
				w.check(ctx, name, t)
			}
		}
		if due == nil && len(topics) > 0 {
			due = wake.Tick(routeCheckInterval * time.Duration(1+len(topics)/topicsPerInterval))
		}
	}
}

// polled returns the tracked topics. With prune it first removes those without a poll.
func (w *RouteWatcher) polled(prune bool) map[string]*polledTopic {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.topics, func(_ string, t *polledTopic) bool { return prune && len(t.polls) == 0 })
	return maps.Clone(w.topics)
}

// check fetches a topic's route, and ends its polls if other brokers have more queues than before.
func (w *RouteWatcher) check(ctx context.Context, name string, t *polledTopic) {
	route, err := w.routes.Fetch(ctx, name)
	if err != nil {
		return
	}
	before, known := t.queues, t.known
	t.queues, t.known = 0, true
	for _, q := range route.ReadQueues {
		if q.BrokerName != w.routes.Broker() {
			t.queues++
		}
	}
	if !known || t.queues <= before {
		return
	}
	w.mu.Lock()
	polls := maps.Clone(t.polls)
	w.mu.Unlock()
	for l := range polls {
		l.rerouted.Store(true)
		l.expire()
	}
}
