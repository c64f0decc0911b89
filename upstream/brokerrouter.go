package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/observe/console/source"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// A BrokerRouter gives a broker its Router, and watches the space that the routes take. The store needs spool.Options.Core.
// Until the broker has its first upstream, it has no files and does no work. It is safe for concurrent use.
type BrokerRouter struct {
	o      Options
	name   string
	engine *broker.Broker
	spool  *spool.Spool

	opening longlock.Mutex
	stopped bool          // guarded by opening
	opened  chan struct{} // closed when parts is set
	parts   atomic.Pointer[brokerParts]
}

// brokerParts are those of a BrokerRouter that is in use.
type brokerParts struct {
	*Router
	space   *spaceWatch
	control http.ServeMux
}

// NewBrokerRouter returns the routes of a broker that was built from b, and does not run yet.
func NewBrokerRouter(settings Settings, b *broker.Options, engine *broker.Broker, sp *spool.Spool) (*BrokerRouter, error) {
	r := &BrokerRouter{name: cmp.Or(b.Name, "sluice"), engine: engine, spool: sp, opened: make(chan struct{})}
	r.o = Options{
		Dir: b.Dir, FS: sp.State().On(b.FS), DelayLevels: b.DelayLevels, EdgeIDPrefix: r.name,
		Logger: cmp.Or(b.Logger, slog.New(slog.DiscardHandler)),
	}
	if b.Replication != nil {
		r.o.Barrier = b.Replication.Barrier
	}
	// Cursors and dead letters outlast their routes, until an operator has dealt with them.
	if _, err := r.o.FS.Stat(filepath.Join(b.Dir, "edge.json")); errors.Is(err, fs.ErrNotExist) && len(settings.Upstreams)+len(sp.Cursors()) == 0 {
		return r, nil
	}
	return r, r.open(settings)
}

func (r *BrokerRouter) open(settings Settings) error {
	r.opening.Lock()
	defer r.opening.Unlock()
	if r.stopped {
		return errors.New("the broker has stopped or is no longer the master")
	}
	if r.parts.Load() != nil {
		return nil
	}
	o := r.o
	o.Settings = settings
	router, err := Open(o, r.spool)
	if err != nil {
		return err
	}
	p := &brokerParts{Router: router}
	if err := router.Attach(p.roleOf(r.engine)); err != nil {
		router.Close()
		return err
	}
	p.space = openSpaceWatch(router, r.name)
	router.Mount(&p.control)
	r.parts.Store(p)
	close(r.opened)
	return nil
}

func (p *brokerParts) roleOf(engine *broker.Broker) Role {
	return Role{
		Engine: engine,
		Broker: &lanes.Broker{
			ID: p.Edge.ID(),
			WaitingEdges: func(upstream string) []string {
				return engine.WaitingEdges(func(topic string) bool { return slices.Contains(p.Lanes.Readers(topic), upstream) })
			},
			Period: func(q *spool.Queue, from, to int64) (first, last time.Time) { return p.space.periods.of(q, from, to) },
		},
		IsLocal: lookup.IsCommandTopic, // the edges consume those
		Report:  func() *routestatus.Report { return p.Monitor.Snapshot() },
		Status:  routestatus.Sources{Health: health.List(nil)}, // the broker's report has those of the store and of Problems
	}
}

// Run forwards until ctx ends.
func (r *BrokerRouter) Run(ctx context.Context) error {
	select {
	case <-r.opened:
	case <-ctx.Done():
	}
	var err error
	if p := r.parts.Load(); p != nil {
		group, ctx := errgroup.WithContext(ctx)
		group.Go(func() error { return p.Run(ctx) })
		group.Go(func() error { p.space.run(ctx); return nil })
		err = group.Wait()
	}
	r.opening.Lock()
	defer r.opening.Unlock()
	r.stopped = true
	if p := r.parts.Load(); p != nil {
		p.Close()
	}
	return err
}

// Settings returns those in force. Their maps and slices must not be changed.
func (r *BrokerRouter) Settings() Settings {
	if p := r.parts.Load(); p != nil {
		return p.Settings()
	}
	return Settings{}
}

// Check is Router.Check. For the broker's first upstream it also creates the files, so that Apply cannot fail.
func (r *BrokerRouter) Check(next Settings) (effects []string, err error) {
	if len(next.Upstreams) > 0 {
		if err := r.open(Settings{DeadLetters: next.DeadLetters}); err != nil {
			return nil, fmt.Errorf("cannot set up the broker's routes: %w", err)
		}
	}
	p := r.parts.Load()
	if p == nil {
		return nil, nil
	}
	return p.Check(next)
}

// Apply is Router.Apply.
func (r *BrokerRouter) Apply(next Settings) { r.apply(next, (*Router).Apply) }

// RollBack is Router.RollBack.
func (r *BrokerRouter) RollBack(previous Settings) { r.apply(previous, (*Router).RollBack) }

func (r *BrokerRouter) apply(next Settings, apply func(*Router, Settings)) {
	if r.parts.Load() == nil { // a promotion has come between Check and Apply
		if _, err := r.Check(next); err != nil {
			r.o.Logger.Error("cannot apply the broker's routes; reload again", "err", err)
		}
	}
	if p := r.parts.Load(); p != nil {
		apply(p.Router, next)
	}
}

// Vitals says, by names for people, why the chosen upstreams and their routes do not work, and nil for those that do.
func (r *BrokerRouter) Vitals(ctx context.Context, chosen func(upstream string) bool) map[string]error {
	if p := r.parts.Load(); p != nil {
		vitals, _ := p.Vitals(ctx, chosen)
		return vitals
	}
	return nil
}

// RetryNow ends the back-off of every upstream.
func (r *BrokerRouter) RetryNow() {
	if p := r.parts.Load(); p != nil {
		p.Lanes.RetryNow()
	}
}

// DeleteTopic is for broker.Options.DeleteTopic. It makes gap records of the messages that routes have not sent.
func (r *BrokerRouter) DeleteTopic(topic string, remove func() error) error {
	p := r.parts.Load()
	if p == nil {
		return remove()
	}
	p.Streams.Follow()
	return p.Streams.DeleteTopic(topic, remove)
}

// AdmitForwarded is for broker.Options.AdmitForwarded. It makes sidecars keep the messages of routes that are behind,
// before a store that deletes unread messages runs out of space.
func (r *BrokerRouter) AdmitForwarded(topic string) error {
	if p := r.parts.Load(); p != nil {
		return p.space.backlogs.admit(topic)
	}
	return nil
}

// Status reports on the routes, or returns nil if the broker has never had any. The caller must not change its lists.
func (r *BrokerRouter) Status() *routestatus.Report {
	if p := r.parts.Load(); p != nil {
		return p.Monitor.Snapshot()
	}
	return nil
}

// Forwarding returns an error while a route has a backlog that does not move.
func (r *BrokerRouter) Forwarding() error {
	if p := r.parts.Load(); p != nil {
		return p.Monitor.Forwarding()
	}
	return nil
}

// Control returns the operator calls of Router.Mount about upstreams, dead letters and gaps, or nil if the broker has
// never had routes. They ask for no credentials.
func (r *BrokerRouter) Control() http.Handler {
	if p := r.parts.Load(); p != nil {
		return &p.control
	}
	return nil
}

// Problems implements health.Part. Those that take a pass over all routes are only in Status.
func (r *BrokerRouter) Problems() []health.Problem {
	if p := r.parts.Load(); p != nil {
		return health.Gather(p.Lanes, p.Edge.Clones(), p.space)
	}
	return nil
}

// DismissProblems implements health.Dismisser.
func (r *BrokerRouter) DismissProblems(subject string) (dismissed int, err error) {
	p := r.parts.Load()
	if p == nil {
		return 0, nil
	}
	for _, part := range []health.Part{p.Lanes, p.Edge.Clones(), p.space} {
		if d, ok := part.(health.Dismisser); ok {
			n, failure := d.DismissProblems(subject)
			dismissed, err = dismissed+n, errors.Join(err, failure)
		}
	}
	return dismissed, err
}

// ConsoleSource returns the parts that the console shows, or nil if the broker has never had routes.
func (r *BrokerRouter) ConsoleSource() *source.Routes {
	if p := r.parts.Load(); p != nil {
		return p.ConsoleSource()
	}
	return nil
}
