package sidecar

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/checkpoints"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
	"github.com/sluicemq/sluice/sidecar/internal/commands/waiting"
	"github.com/sluicemq/sluice/sidecar/internal/uploads"
	"github.com/sluicemq/sluice/sidecar/mqtt"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/sidecar/syslog"
	"github.com/sluicemq/sluice/sidecar/tail"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream"
)

// Options configure a Sidecar.
type Options struct {
	upstream.Settings

	Name          string // broker name that local clients see; default "sluice"
	Cluster       string // default "sluice"
	EdgeID        string // by which upstreams know the sidecar; default: see edge.Options
	Dir           string // where the engine keeps its tables
	DefaultQueues int    // queues of a local topic whose upstream is unknown; default 4
	MaxMessage    int    // bytes of one body; default 4 MiB
	Deduplicate   bool   // see broker.Options
	RocketMQ      RocketMQDoor
	HTTP          HTTPDoor
	HTTPHosts     []string            // see web.Options.AllowedHosts
	Console       http.Handler        // served below /console/ on the HTTP input; it checks its own callers. May be nil
	Values        *redact.Values      // see web.Options.Values
	MQTT          mqtt.Options        // shut without Listen; of these three, New sets what leads to other parts
	Syslog        syslog.Options      // shut without an address
	Tail          tail.Options        // shut without Sources
	Ingest        ingest.Settings     // limits and users of the doors
	Sockets       *sockets.Set        // inherited ones; may be nil
	DelayLevels   message.DelayLevels // nil: RocketMQ's; the spool must have the same
	Downlinks     downlink.Settings   // their senders and back-off are taken from Upstreams; {edge} in From, Tags and Group is the id
	Access        *access.Control     // who may do what at the RocketMQ door; nil: see broker.Options
	Budget        *membudget.Budget   // memory that the inputs share with the rest of the process; nil: a budget of their own
	Logger        *slog.Logger
	FS            segment.FS       // of the files in Dir; nil: the operating system's
	Replication   *Replication     // nil: the store is not replicated
	Health        *health.Registry // of the process; nil: one of its own
}

// RocketMQDoor is the door for RocketMQ clients; without Listen and Unix it is shut.
type RocketMQDoor struct {
	Listen    string
	Unix      UnixSocket
	Advertise string      // address given to clients; default the one listened on
	TLS       *tls.Config // nil: plain only
	TLSOnly   bool        // rejects plain text, except on Unix
	// OtherHosts (may be nil) judges the requests of clients on other hosts.
	OtherHosts *otherhosts.Rule
	// VIPListen is a further address that is served like Listen: the one two ports below, where Java
	// clients before 4.5 send. If it cannot be bound, that is only logged.
	VIPListen string
}

// HTTPDoor is the door for everybody else; without Listen and Unix it is shut.
type HTTPDoor struct {
	Listen  string
	Unix    UnixSocket
	MaxBody int64       // bytes of one request's body; default 16 MiB
	TLS     *tls.Config // nil: plain HTTP, else HTTPS
}

// Sidecar takes local traffic into a spool and forwards it. It is the list of
// its parts.
type Sidecar struct {
	spool   *spool.Spool
	engine  *broker.Broker
	router  *upstream.Router
	monitor *status.Monitor
	expiry  *expiry.Judge

	settings atomic.Pointer[Settings]

	oneWay oneWayDrops
	ingest *ingest.Path
	http   *web.Door

	uploads *uploads.Table

	listeners listeners
	devices   devices
	topics    topicKeeper
	rings     ringCheck

	downlinks *downlink.Set
	log       *slog.Logger

	checkpoints *checkpoints.Store // of the downlinks
	commands    *tracking.Tracker
	waiting     *waiting.Table
	unclaimed   *unclaimedQueues

	sessions   *session.Pool // of the HTTP door
	unregister func()        // removes the parts from Options.Health

	stopping atomic.Bool
}

func (o *Options) setDefaults() {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Budget == nil {
		o.Budget = membudget.New(membudget.Default)
	}
	if o.Health == nil {
		o.Health = new(health.Registry)
	}
	if o.Name == "" {
		o.Name = "sluice"
	}
	if o.Cluster == "" {
		o.Cluster = "sluice"
	}
	if o.DefaultQueues == 0 {
		o.DefaultQueues = 4
	}
	if o.MaxMessage == 0 {
		o.MaxMessage = 4 << 20
	}
}

// New opens the doors on a spool that is already open and will be run by the
// caller, for longer than the Sidecar. Nothing is served before Run.
func New(o Options, sp *spool.Spool) (_ *Sidecar, err error) {
	o.setDefaults()
	o.FS = sp.State().On(o.FS)
	s := &Sidecar{spool: sp, log: o.Logger}
	s.rings = ringCheck{s: s, rings: map[identity.Hop]ring{}}
	s.settings.Store(o.settings())
	if err := s.openRouter(o); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	s.expiry = s.newExpiry()
	if err := s.openCommands(o); err != nil {
		return nil, err
	}
	if err := s.devices.bindMQTT(&o); err != nil {
		return nil, err
	}
	if err := s.listeners.open(&o); err != nil {
		return nil, err
	}
	door := &rocketDoor{cluster: o.Cluster, name: o.Name, announce: s.topics.announce, suspended: sp.Suspended}
	if r := o.Replication; r != nil {
		door.replicated, door.term = true, r.Status().Term
	}
	if len(s.listeners.rocket) == 0 {
		o.RocketMQ = RocketMQDoor{} // its other settings must not apply to the local listener
	}
	queues := &s.topics.counts
	engine, err := broker.New(broker.Options{
		Listeners: s.listeners.ofEngine(), Guard: s.guard, Gate: topicGate{s.router.Streams, &s.topics}, Farewell: o.farewell(),
		Advertise: o.RocketMQ.Advertise, TLS: o.RocketMQ.TLS, TLSOnly: o.RocketMQ.TLSOnly, OtherHosts: o.RocketMQ.OtherHosts,
		Cluster: o.Cluster, Name: o.Name, FS: o.FS,
		Dir: o.Dir, AutoCreateTopics: true, DefaultQueues: o.DefaultQueues, MaxMessageBytes: o.MaxMessage, Deduplicate: o.Deduplicate,
		Screen: s.engineScreen(), OnDropped: s.droppedOneWay, OnDenied: s.countDenial, OnFull: s.reportFull, TraceTopic: true, UpdateTopics: s.topics.update,
		AutoQueues: queues.forTopic, RequestQueue: s.topics.requestQueue, Access: o.Access, Budget: o.Budget, Logger: o.Logger, Routes: door.routes(),
		ForwardDelayed: true, UpstreamDelays: s.upstreamDelays, DelayLevels: o.DelayLevels, Replication: o.Replication.ofEngine(),
		Withholds: s.withholds, Expired: s.expired, Observer: s.commands, RelayReply: s.relayReply, ReadElsewhere: s.isReadElsewhere,
	}, sp)
	if err != nil {
		return nil, fmt.Errorf("open the RocketMQ input: %w", err)
	}
	s.engine = engine
	if err := s.keepUnread(o); err != nil { // before the first append, which may delete
		return nil, err
	}
	door.topics, door.address, door.ensure = engine.Topics(), engine.Advertised, queues.ensure
	if err := s.openTopics(o, sp); err != nil {
		return nil, err
	}
	if err := s.attachRouter(o); err != nil {
		return nil, err
	}
	queues.lanes = s.router.Lanes
	if err := s.openIngest(o, sp, queues); err != nil {
		return nil, err
	}
	if err := s.openDownlinks(o, sp); err != nil {
		return nil, err
	}
	if err := s.openDevices(o, sp); err != nil {
		return nil, err
	}
	err = s.openUploads(o)
	if err != nil {
		return nil, err
	}
	s.openStatus(o)
	s.openHTTP(o)
	return s, nil
}

// close releases what New had opened when it failed.
func (s *Sidecar) close() {
	if s.engine != nil {
		s.engine.Close()
	}
	s.listeners.close()
	s.devices.close()
	s.router.Close()
}

// Run serves the doors and forwards until ctx ends. The HTTP door stops first: the requests that
// it still answers need all the rest. Lanes stop at a batch boundary.
func (s *Sidecar) Run(ctx context.Context) error {
	defer s.router.Close()
	defer s.unregister()
	group, open := errgroup.WithContext(ctx)
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	group.Go(func() error {
		defer stop()
		defer s.stopping.Store(true)
		return s.runHTTP(open)
	})
	group.Go(func() error { return s.engine.Run(ctx) })
	group.Go(func() error { return s.router.Run(ctx) })
	group.Go(func() error { return s.downlinks.Run(ctx) })
	group.Go(func() error { return s.devices.run(ctx) })
	group.Go(func() error { return s.topics.run(ctx) })
	group.Go(func() error { s.commands.Run(ctx); return nil })
	group.Go(func() error { s.waiting.Run(ctx); return nil })
	group.Go(func() error { s.unclaimed.run(ctx); return nil })
	group.Go(func() error { s.uploads.Run(ctx); return nil })
	err := group.Wait()
	s.commands.Close()
	s.waiting.Close()
	if err := s.router.Streams.SaveSkipped(context.WithoutCancel(ctx)); err != nil { // inputs can skip data while they stop
		s.log.Warn("cannot save the gap records of data that inputs skipped", "err", err)
	}
	return err
}

// RocketMQAddr is the address of the RocketMQ door; invalid when it is shut.
func (s *Sidecar) RocketMQAddr() netip.AddrPort {
	if len(s.listeners.rocket) == 0 {
		return netip.AddrPort{}
	}
	return s.engine.Addr()
}

// RocketMQPipe returns a connection to the RocketMQ input within the process; see remoting.Server.Pipe.
func (s *Sidecar) RocketMQPipe(ctx context.Context, client netip.AddrPort) (net.Conn, error) {
	return s.engine.Pipe(ctx, client)
}

// HTTPAddr is the address of the HTTP door, "" when it is shut.
func (s *Sidecar) HTTPAddr() string {
	if s.http == nil {
		return ""
	}
	return sockets.Address(s.listeners.http[0].Addr())
}
