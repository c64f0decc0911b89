package sidecar

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// RouterOptions configure a Router.
type RouterOptions struct {
	// Settings apply only with their Lanes, Upstreams and DeadLetters.
	Settings Settings
	// Broker is what the broker was built from. The Router's files are in its directory, and replicated with it.
	Broker *broker.Options
}

// A Router forwards the topics of a broker from the broker's own store, as a Sidecar forwards those of its spool.
// The store needs spool.Options.Core. Until the broker has its first upstream, the Router has no files and
// does no work. It is safe for concurrent use.
type Router struct {
	o      Options
	engine *broker.Broker
	spool  *spool.Spool

	opening longlock.Mutex
	stopped bool          // guarded by opening
	opened  chan struct{} // closed when parts is set
	parts   atomic.Pointer[routerParts]
}

// routerParts are those of a Router that is in use.
type routerParts struct {
	forwarding
	space   *spaceWatch
	control http.ServeMux
}

// NewRouter returns the Router of a broker, which must not run yet.
func NewRouter(o RouterOptions, engine *broker.Broker, sp *spool.Spool) (*Router, error) {
	b := o.Broker
	r := &Router{engine: engine, spool: sp, opened: make(chan struct{}), o: Options{
		Name: b.Name, Dir: b.Dir, FS: sp.State().On(b.FS), DelayLevels: b.DelayLevels, Logger: b.Logger,
	}}
	r.o.setDefaults()
	if b.Replication != nil {
		r.o.Replication = &Replication{Barrier: b.Replication.Barrier}
	}
	// Cursors and dead letters outlast their routes, until an operator has dealt with them.
	if _, err := r.o.FS.Stat(filepath.Join(b.Dir, "edge.json")); errors.Is(err, fs.ErrNotExist) && len(o.Settings.Upstreams)+len(sp.Cursors()) == 0 {
		return r, nil
	}
	return r, r.open(o.Settings)
}

func (r *Router) open(settings Settings) (err error) {
	r.opening.Lock()
	defer r.opening.Unlock()
	if r.stopped {
		return errors.New("the broker has stopped or is no longer the master")
	}
	if r.parts.Load() != nil {
		return nil
	}
	o, p := r.o, &routerParts{forwarding: forwarding{spool: r.spool, engine: r.engine, inBroker: true}}
	o.Lanes, o.Upstreams, o.DeadLetters = settings.Lanes, settings.Upstreams, settings.DeadLetters
	p.settings.Store(&settings)
	p.edge, err = edge.Open(edge.Options{Dir: o.Dir, FS: o.FS, Spool: r.spool, IDPrefix: o.Name, Logger: o.Logger, CopyIDs: true})
	if err != nil {
		return err
	}
	if o.Replication != nil {
		p.edge.Replicate(o.Replication.Barrier)
	}
	p.attachSenders(o.Upstreams)
	if err := p.openParts(o); err != nil {
		p.edge.Close()
		return err
	}
	p.mount(&p.control)
	r.parts.Store(p)
	close(r.opened)
	return nil
}

func (p *routerParts) openParts(o Options) (err error) {
	if err := p.openStreams(o, nil); err != nil {
		return err
	}
	if err := p.openLetters(o); err != nil {
		return err
	}
	routes := p.laneOptions(o)
	routes.InBroker = p.edge.ID()
	routes.WaitingEdges = func(upstream string) []string {
		return p.engine.WaitingEdges(func(topic string) bool { return slices.Contains(p.lanes.Readers(topic), upstream) })
	}
	routes.Period = func(q *spool.Queue, from, to int64) (first, last time.Time) { return p.space.periods.of(q, from, to) }
	if p.lanes, err = lanes.New(routes, p.spool); err != nil {
		return err
	}
	if err := p.streams.Attach(gapPublisher{p.engine, p.ensureTopic}); err != nil {
		return err
	}
	p.unrouted.open(&p.forwarding, o.Logger)
	p.space = openSpaceWatch(&p.forwarding, o)
	p.monitor = status.New(status.Sources{
		Edge: p.edge.ID(), Spool: p.spool, Lanes: p.lanes, Streams: p.streams.Status, DeadLetters: p.letters.Status,
		Unrouted: p.unrouted.list,
		Health:   health.List(nil), // the broker's report has those of the store and of the Router
	})
	return nil
}

// Run forwards until ctx ends.
func (r *Router) Run(ctx context.Context) error {
	select {
	case <-r.opened:
	case <-ctx.Done():
	}
	var err error
	if p := r.parts.Load(); p != nil {
		group, ctx := errgroup.WithContext(ctx)
		p.start(ctx, group)
		group.Go(func() error { p.space.run(ctx); return nil })
		err = group.Wait()
	}
	r.opening.Lock()
	defer r.opening.Unlock()
	r.stopped = true
	if p := r.parts.Load(); p != nil {
		p.edge.Close()
	}
	return err
}

// Settings returns those in force. Their maps and slices must not be changed.
func (r *Router) Settings() Settings {
	if p := r.parts.Load(); p != nil {
		return *p.settings.Load()
	}
	return Settings{}
}

// Check is Sidecar.Check. For the broker's first upstream it also creates the Router's files, so that Apply cannot fail.
func (r *Router) Check(next Settings) (effects []string, err error) {
	if len(next.Upstreams) > 0 {
		if err := r.open(Settings{DeadLetters: next.DeadLetters}); err != nil {
			return nil, fmt.Errorf("cannot set up the broker's routes: %w", err)
		}
	}
	p := r.parts.Load()
	if p == nil {
		return nil, nil
	}
	return p.backlogEffects(next), errors.Join(p.lanes.Check(next.lanes()), p.letters.Check(next.DeadLetters))
}

// Apply is Sidecar.Apply.
func (r *Router) Apply(next Settings) { r.apply(next, (*lanes.Set).Apply) }

// RollBack is Sidecar.RollBack.
func (r *Router) RollBack(previous Settings) { r.apply(previous, (*lanes.Set).RollBack) }

func (r *Router) apply(next Settings, applyLanes func(*lanes.Set, lanes.Settings)) {
	if r.parts.Load() == nil { // a promotion has come between Check and Apply
		if _, err := r.Check(next); err != nil {
			r.o.Logger.Error("cannot apply the broker's routes; reload again", "err", err)
		}
	}
	if p := r.parts.Load(); p != nil {
		p.attachSenders(next.Upstreams)
		applyLanes(p.lanes, next.lanes())
		p.letters.Apply(next.DeadLetters)
		p.settings.Store(&next)
	}
}

// Vitals says, by names for people, why the chosen upstreams and their routes do not work, and nil for those that do.
func (r *Router) Vitals(ctx context.Context, chosen func(upstream string) bool) map[string]error {
	if p := r.parts.Load(); p != nil {
		return p.upstreamVitals(ctx, chosen, nil)
	}
	return nil
}

// RetryNow ends the back-off of every upstream.
func (r *Router) RetryNow() {
	if p := r.parts.Load(); p != nil {
		p.lanes.RetryNow()
	}
}

// DeleteTopic is for broker.Options.DeleteTopic. It makes gap records of the messages that routes have not sent.
func (r *Router) DeleteTopic(topic string, remove func() error) error {
	p := r.parts.Load()
	if p == nil {
		return remove()
	}
	p.streams.Follow()
	return p.streams.DeleteTopic(topic, remove)
}

// AdmitForwarded is for broker.Options.AdmitForwarded. It makes sidecars keep the messages of routes that are behind,
// before a store that deletes unread messages runs out of space.
func (r *Router) AdmitForwarded(topic string) error {
	if p := r.parts.Load(); p != nil {
		return p.space.backlogs.admit(topic)
	}
	return nil
}

// Status reports on the routes, or returns nil if the broker has never had any. The caller must not change its lists.
func (r *Router) Status() *status.Report {
	if p := r.parts.Load(); p != nil {
		return p.monitor.Snapshot()
	}
	return nil
}

// Forwarding returns an error while a route has a backlog that does not move.
func (r *Router) Forwarding() error {
	if p := r.parts.Load(); p != nil {
		return p.monitor.Forwarding()
	}
	return nil
}

// Control returns the operator calls of Sidecar.Mount about upstreams, dead letters and gaps, or nil if the broker has
// never had routes. They ask for no credentials.
func (r *Router) Control() http.Handler {
	if p := r.parts.Load(); p != nil {
		return &p.control
	}
	return nil
}

// Problems implements health.Part. Those that take a pass over all routes are only in Status.
func (r *Router) Problems() []health.Problem {
	if p := r.parts.Load(); p != nil {
		return health.Gather(p.lanes, p.edge.Clones(), p.space)
	}
	return nil
}

// DismissProblems implements health.Dismisser.
func (r *Router) DismissProblems(subject string) (dismissed int, err error) {
	p := r.parts.Load()
	if p == nil {
		return 0, nil
	}
	for _, part := range []health.Part{p.lanes, p.edge.Clones(), p.space} {
		if d, ok := part.(health.Dismisser); ok {
			n, failure := d.DismissProblems(subject)
			dismissed, err = dismissed+n, errors.Join(err, failure)
		}
	}
	return dismissed, err
}

// A gapPublisher is a streams.Engine that creates the topic of the gap records.
type gapPublisher struct {
	*broker.Broker
	ensureTopic func(name string) error
}

func (e gapPublisher) PutReserved(ctx context.Context, topic string, from netip.AddrPort, messages []message.Message) ([]broker.PutResult, error) {
	if err := e.ensureTopic(topic); err != nil {
		return nil, err
	}
	return e.Broker.PutReserved(ctx, topic, from, messages)
}
