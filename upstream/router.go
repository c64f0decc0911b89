package upstream

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/observe/console/source"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Options configure a Router.
type Options struct {
	Settings
	Dir         string     // of the store; the Router's files are in it, and are replicated with it
	FS          segment.FS // of those files
	DelayLevels message.DelayLevels
	Logger      *slog.Logger

	EdgeID, EdgeIDPrefix string // see edge.Options.ID and IDPrefix
	// Barrier is nil unless the store is replicated. It returns nil once the in-sync slaves have confirmed their master.
	Barrier func() error
	// PeerStreams and Delayed are streams.Options.Peers and Delayed.
	PeerStreams func() (peers []streams.Settings, waiting bool)
	Delayed     func(match func(topic string) bool) delay.Pending
}

// A Role is what a sidecar or a broker adds to its Router.
type Role struct {
	Engine *broker.Broker
	// Sidecar is nil in a broker, and Broker in a sidecar.
	Sidecar lanes.Sidecar
	Broker  *lanes.Broker
	// IsLocal reports whether a topic is meant for consumers, which may come later.
	IsLocal func(topic string) bool
	// Report returns the role's whole status, which includes that of Monitor.
	Report func() *routestatus.Report
	// Status has the sources of Monitor that only the role knows. Attach sets the others.
	Status routestatus.Sources
}

// A Router takes the messages of a store to their upstreams. It is built in two steps, because Streams is the gate of
// the engine that the other parts need: Open, and then Attach. It is safe for concurrent use after that.
type Router struct {
	Edge     *edge.Edge
	Streams  *streams.Table
	Letters  *deadletters.Store
	Unrouted *UnroutedTopics

	// Attach sets these.
	Lanes   *lanes.Set
	Monitor *routestatus.Monitor

	o     Options
	role  Role
	spool *spool.Spool

	settings atomic.Pointer[Settings]
	features atomic.Pointer[map[string]forward.Features] // of the senders, by upstream
}

// Open reads the state of forwarding, and starts nothing. The caller runs the spool for longer than the Router, and calls Close.
func Open(o Options, sp *spool.Spool) (_ *Router, err error) {
	r := &Router{o: o, spool: sp}
	r.Unrouted = &UnroutedTopics{router: r, logged: map[string]bool{}}
	r.settings.Store(&o.Settings)
	r.o.Settings = Settings{} // or replaced senders would never be freed
	r.Edge, err = edge.Open(edge.Options{Dir: o.Dir, FS: o.FS, Spool: sp, ID: o.EdgeID, IDPrefix: o.EdgeIDPrefix, Logger: o.Logger, CopyIDs: true})
	if err != nil {
		return nil, err
	}
	if o.Barrier != nil {
		r.Edge.Replicate(o.Barrier)
	}
	r.UseSenders(o.Upstreams)
	r.Streams, err = streams.New(streams.Options{
		Settings: o.Streams, Spool: sp, Dir: o.Dir, FS: o.FS, Logger: o.Logger,
		Delayed: o.Delayed, Peers: o.PeerStreams, BeforeDrop: r.Edge.SaveAcknowledged, Readers: r.readers,
	})
	if err == nil {
		r.Letters, err = r.openLetters(o.DeadLetters)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// readers returns the upstreams that a topic has a route to.
func (r *Router) readers(topic string) []string {
	if r.Lanes == nil { // the engine recovers; lanes make their cursors before anything runs
		return nil
	}
	return r.Lanes.Readers(topic)
}

// Attach makes the parts that need the role's engine, which must not run yet.
func (r *Router) Attach(role Role) (err error) {
	r.role = role
	r.Lanes, err = lanes.New(lanes.Options{
		Settings: r.Settings().lanes(), Dir: filepath.Join(r.o.Dir, "lanes"), FS: r.o.FS, Logger: r.o.Logger,
		DelayLevels: r.o.DelayLevels, Handover: r.o.Barrier != nil,
		Streams: r.Streams, Letters: r.Letters, Edge: r.Edge, Host: host{r}, Sidecar: role.Sidecar, Broker: role.Broker,
	}, r.spool)
	if err != nil {
		return err
	}
	if err := r.Streams.Attach(gapPublisher{role.Engine, r.ensureTopic}); err != nil {
		return err
	}
	from := role.Status
	from.Edge = r.Edge.ID()
	from.Spool = r.spool
	from.Lanes = r.Lanes
	from.Streams = r.Streams.Status
	from.DeadLetters = r.Letters.Status
	from.Unrouted = r.Unrouted.list
	r.Monitor = routestatus.New(from)
	return nil
}

// Run forwards until ctx ends. Lanes stop at a batch boundary.
func (r *Router) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return r.Streams.Run(ctx) })
	group.Go(func() error { return r.Lanes.Run(ctx) })
	group.Go(func() error { return r.Letters.Run(ctx) })
	group.Go(func() error { return r.Monitor.Run(ctx) })
	return group.Wait()
}

// Close saves the delivery state, once nothing uses the Router.
func (r *Router) Close() { r.Edge.Close() }

// Mount adds the operator calls about upstreams, dead letters and gaps. They ask for no credentials.
func (r *Router) Mount(mux *http.ServeMux) {
	r.Streams.Mount(mux)
	mux.Handle("POST /v1/reconcile", control.Handle(r.serveReconcile))
	r.Lanes.Mount(mux)
	r.Letters.Mount(mux)
}

// ConsoleSource returns the parts that the console shows.
func (r *Router) ConsoleSource() *source.Routes {
	return &source.Routes{
		Store: r.role.Engine.Queries(), Letters: r.Letters, Gaps: r.Streams.Gaps,
		Lanes:       func(topics []string) []routestatus.Lane { return r.Monitor.Estimate(r.Lanes.StatusOf(topics)) },
		OrderingKey: func(topic string) string { return r.Streams.Policy(topic).OrderingKey },
	}
}

// ensureTopic creates a topic for the parts' own messages. A sidecar's engine does so by itself.
func (r *Router) ensureTopic(name string) (err error) {
	if r.role.Broker != nil {
		_, err = r.role.Engine.Topics().Ensure(protocol.TopicConfig{TopicName: name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite})
	}
	return err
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

// host implements lanes.Host.
type host struct{ *Router }

func (h host) Accepted() int64 { return h.role.Engine.Totals().Stored }

func (h host) Delayed() map[string]int64 { return h.role.Engine.Delays().PendingByTopic() }

func (h host) HasTopic(topic string) bool {
	_, exists := h.role.Engine.Topics().Get(topic)
	return exists
}

func (h host) Report() lanes.Report {
	r := h.role.Report()
	return lanes.Report{Problems: r.Health, Undelivered: r.Remaining(), Gaps: r.Gaps.Records, DeadLetters: int64(r.DeadLetters.Messages)}
}
