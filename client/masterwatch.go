package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// minWatchPause is the least time between two requests to a name server that holds none.
	minWatchPause = 200 * time.Millisecond
	// quietInterval is how often a client of an edge pair checks whether its master has responded.
	quietInterval = 400 * time.Millisecond
)

var errNotHeld = errors.New("the name server does not hold route requests")

// A masterWatch learns of a fail-over even if the old master and the name server in use are silent. It keeps
// one route request waiting at every name server, from the first route with a replicated broker on.
//
// The sidecars of an edge pair cannot hold a request, because the slave's port is closed. The watch tries
// that port instead, while requests fail or wait and the master sends nothing.
type masterWatch struct {
	c *Client
	// remote is not the client's, for which a closed connection means that a broker may have restarted.
	remote *remoting.Client

	needed    chan struct{} // closed by the first route with a replicated broker
	need      sync.Once
	topic     atomic.Pointer[string] // of the latest such route; the user may read it
	informed  atomic.Bool            // a name server has said whether a topic has a route
	edgePair  atomic.Bool
	source    atomic.Uint32 // 1 + index of the sidecar that has named the current master; 0 if none has
	suspicion broadcast     // a request has failed
	quiet     broadcast     // the master of an edge pair has not responded for an interval
	reachable atomic.Int32  // name servers whose last request succeeded

	waiting, responses atomic.Int64 // calls of the client
}

func newMasterWatch(c *Client, o remoting.ClientOptions) *masterWatch {
	return &masterWatch{c: c, remote: remoting.NewClient(o), needed: make(chan struct{})}
}

// observe starts the watch if a response about a topic has replicated brokers.
func (w *masterWatch) observe(topic string, info protocol.RouteTerms) {
	if len(info.Terms) == 0 {
		return
	}
	w.topic.Store(&topic)
	w.edgePair.Store(info.EdgePair)
	w.need.Do(func() { close(w.needed) })
}

// expectsFailOvers reports whether the client has met a replicated broker, or cannot tell yet. Several name
// servers that have never responded may be an edge pair, whose ports are both closed during a fail-over.
func (w *masterWatch) expectsFailOvers() bool {
	return !w.informed.Load() && len(w.c.names.Addrs) > 1 || w.topic.Load() != nil
}

// run watches until ctx ends.
func (w *masterWatch) run(ctx context.Context) error {
	select {
	case <-w.needed:
	case <-ctx.Done():
		return nil
	}
	var group errgroup.Group
	group.Go(func() error { return w.remote.Run(ctx) })
	defer context.AfterFunc(ctx, w.remote.CloseConns)()
	for i := range w.c.names.Addrs {
		group.Go(func() error { w.follow(ctx, uint32(i)); return nil })
	}
	if w.edgePair.Load() && len(w.c.names.Addrs) > 1 {
		w.reportQuiet(ctx)
	}
	return group.Wait()
}

// reportQuiet notifies quiet after each interval in which a response was expected and none has come.
func (w *masterWatch) reportQuiet(ctx context.Context) {
	for before := w.responses.Load(); w.c.awaitUse(ctx) && wake.Sleep(ctx, quietInterval); {
		now := w.responses.Load()
		if now == before && (w.waiting.Load() > 0 || len(w.c.members.allConsumers()) > 0) {
			w.quiet.notify()
		}
		before = now
	}
}

// follow asks one name server again and again.
func (w *masterWatch) follow(ctx context.Context, server uint32) {
	var seen uint64
	reachable := false
	backoff := wake.Backoff{Min: minWatchPause, Max: w.c.o.RouteInterval}
	for w.c.awaitUse(ctx) {
		suspected := w.suspicion.next().Done()
		err := w.ask(ctx, server, &seen)
		if reachable != (err == nil) {
			if reachable = err == nil; reachable {
				w.reachable.Add(1)
			} else {
				w.reachable.Add(-1)
			}
		}
		if err == nil {
			backoff.Reset()
			continue
		}
		wake.Sleep(ctx, minWatchPause)
		if w.edgePair.Load() {
			w.awaitDoubt(ctx, server, suspected)
			continue
		}
		wake.SleepOr(ctx, backoff.Next()-minWatchPause, suspected)
		// While no name server responds, the link may be down and must not be loaded.
		backoff.Max = w.c.o.RouteInterval
		if w.reachable.Load() > 0 && !errors.Is(err, errNotHeld) {
			backoff.Max = min(backoff.Max, w.c.o.CallTimeout)
		}
	}
}

// awaitDoubt waits for a reason to ask a sidecar of an edge pair.
func (w *masterWatch) awaitDoubt(ctx context.Context, server uint32, suspected <-chan struct{}) {
	for {
		select {
		case <-w.quiet.next().Done():
			if server+1 != w.source.Load() {
				return
			}
		case <-suspected:
			return
		case <-ctx.Done():
			return
		}
	}
}

// ask makes one request, which the name server holds while its masters have the version *seen. It returns
// nil if the next request may follow at once.
func (w *masterWatch) ask(ctx context.Context, server uint32, seen *uint64) error {
	began := time.Now()
	resp, err := w.query(ctx, server, *w.topic.Load(), *seen)
	if err != nil {
		return err
	}
	if resp.ResponseCode() == protocol.PollingTimeout && time.Since(began) >= protocol.RouteHold/2 {
		return nil
	}
	version := protocol.RouteTermsOf(resp).Version
	if version == 0 || version == *seen {
		return errNotHeld
	}
	if *seen != 0 {
		w.c.names.prefer(server)
		_ = inParallel(w.c.routes.sampleTopics(), func(topic string) error { // the periodic refresh covers a failure
			_, err := w.query(ctx, server, topic, 0)
			return err
		})
		w.c.masterChanged.notify() // it may have a topic that had no route
	}
	*seen = version
	wake.Sleep(ctx, minWatchPause/4-time.Since(began)) // a version that always changes must not cause a tight loop
	return nil
}

// query sends a route request and follows the masters that its response names.
func (w *masterWatch) query(ctx context.Context, server uint32, topic string, seen uint64) (*protocol.Command, error) {
	c, addr := w.c, w.c.names.Addrs[server]
	timeout := c.o.CallTimeout
	if seen != 0 {
		timeout += protocol.RouteHold
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := w.remote.Call(ctx, addr, c.routeRequest(topic, seen, 0))
	if err != nil {
		w.remote.CloseConn(addr)
		return nil, fmt.Errorf("cannot watch name server %s: %w", addr, err)
	}
	if found, err := lookup.Decode(topic, resp); err == nil {
		route := newRoute(found)
		if route.terms = protocol.RouteTermsOf(resp).Terms; len(route.terms) > 0 {
			w.adopt(server, route)
		}
	}
	return resp, nil
}

func (w *masterWatch) adopt(server uint32, route *Route) {
	corrected, changes := w.c.routes.learn(route)
	if len(changes) > 0 {
		w.c.names.prefer(server)
		w.c.followMasters(changes)
	}
	if corrected == route {
		w.source.Store(server + 1)
	}
}
