package rocketmq

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

const (
	// routeInterval is the time between looks for new queues in the known route.
	routeInterval = 30 * time.Second
	// idleRouteInterval is the time between requests for the route of an idle topic. Each needs a new connection.
	idleRouteInterval = 3 * time.Hour
	// registrationLag is how long a name server may take to learn what a broker knows.
	registrationLag = time.Second
)

// A routeWatch keeps the route of a topic fresh while no messages do. One goroutine calls current, and any suspect.
type routeWatch struct {
	client  *client.Client
	topic   string
	changed wake.Signal // a name server has announced a change of the topic

	refreshedAt time.Time // zero before the first call
	suspectedAt atomic.Pointer[time.Time]
}

func newRouteWatch(c *client.Client, topic string) *routeWatch {
	return &routeWatch{client: c, topic: topic, changed: wake.NewSignal()}
}

// wait returns when current should be called again, and reports whether ctx is still alive.
func (w *routeWatch) wait(ctx context.Context) bool {
	if wake.SleepOr(ctx, routeInterval, w.changed) && wake.Sleep(ctx, registrationLag) {
		if _, err := w.client.RefreshRoute(ctx, w.topic); err != nil {
			w.changed.Notify()
		}
	}
	return ctx.Err() == nil
}

// suspect has the route refreshed soon.
func (w *routeWatch) suspect() { w.suspectedAt.CompareAndSwap(nil, new(time.Now())) }

// current returns the route, after a refresh if one is due. If a later refresh fails, the known route stays.
func (w *routeWatch) current(ctx context.Context) (*client.Route, error) {
	at := w.suspectedAt.Load()
	suspected := at != nil && time.Since(*at) >= registrationLag && w.suspectedAt.CompareAndSwap(at, nil)
	if first := w.refreshedAt.IsZero(); first || suspected || time.Since(w.refreshedAt) >= idleRouteInterval {
		w.refreshedAt = time.Now()
		if route, err := w.client.RefreshRoute(ctx, w.topic); err == nil || first {
			return route, err
		}
	}
	return w.client.Route(ctx, w.topic)
}
