// Package rocketmq is the driver for RocketMQ clusters.
//
// A batch for a Sluice broker passes publisher.go (route), cursor.go (the broker's cursor and a fencing token) and
// request.go (chained requests). Any other broker gets plain sends. An idle driver sends only keep-alives
// (keepalive.go), and the core looks for losses after one has failed (audit.go).
//
// Properties that the local engine sets as Apache's broker does, such as
// MSG_REGION, are removed, because the upstream sets its own.
package rocketmq

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Options configure a Driver. Only NameServers is required.
type Options struct {
	NameServers []string // host:port
	TLS         *tls.Config
	Signer      *signature.Signer // nil: requests are not signed

	Network sockets.Network // dials servers; nil: the operating system's

	// Group is the producer group; default SLUICE_SIDECAR.
	Group string

	// MaxBatchBytes bounds the body of one request: default 1 MiB, at most 4 MiB,
	// which is what brokers take by default.
	MaxBatchBytes int

	Timeout       time.Duration // of a handshake, and of a request whose bytes do not move; default 10 s
	RouteInterval time.Duration // the age at which a route that is used is refreshed; default 30 s

	// RerouteAfter is how long messages with an unknown outcome wait for their Sluice broker when
	// the route leads to another, before they go there and are reported; default 1 min.
	RerouteAfter time.Duration

	Logger *slog.Logger // nil: discard
}

const (
	defaultGroup      = "SLUICE_SIDECAR"
	defaultBatchBytes = 1 << 20
	maxBatchBytes     = 4 << 20
	leastBatchBytes   = 4 << 10
)

// A Driver sends to a RocketMQ cluster. A topic that does not exist there is created by its first
// message, if a broker allows that.
//
// Each local queue leads to one upstream queue. A Sluice broker stores each message once, with
// many requests in flight (cursor.go, request.go). Any other broker gets plain sends (plain.go).
type Driver struct {
	*forward.Core
	o        Options
	logger   *slog.Logger
	cluster  int64 // see Site.Cluster
	link     *link.Link
	client   *client.Client
	users    clientUsers // of client
	producer *client.Producer
	// remotes have the connections that carry messages. They are not the client's, whose keep-alives
	// would time out behind a full window on a slow link and close the connection. See quiet.go for the exception.
	// They are indexed by forward.Batch.Apart. Those for large messages close before a NAT device can forget them.
	remotes [1 + forward.MaxLarge]*remoting.Client
	frames  sync.Pool // of *frame
	plain   plainState
	replies replyRelay
	reports reportState
	rate    atomic.Int64 // see fleet.FieldRate

	agent     fleet.Agent // nil unless the upstream has enrolled the edge
	announcer announcer
	downlinks downlinkBrokers
	lastUsed  atomic.Pointer[brokerConn] // by a request for a cursor or with a batch; nil before the first

	sessionEnded wake.Signal // wakes reconnect

	mu        sync.Mutex
	conns     map[string]*brokerConn   // by address
	processes map[string]brokerProcess // by broker name

}

var _ forward.Sender = (*Driver)(nil)

// New checks o; it opens no connection.
func New(o Options) (*Driver, error) {
	o.Group = cmp.Or(o.Group, defaultGroup)
	o.MaxBatchBytes = cmp.Or(o.MaxBatchBytes, defaultBatchBytes)
	if o.MaxBatchBytes < leastBatchBytes || o.MaxBatchBytes > maxBatchBytes {
		return nil, fmt.Errorf("rocketmq upstream: batch of %d bytes: must be %d to %d", o.MaxBatchBytes, leastBatchBytes, maxBatchBytes)
	}
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	o.RerouteAfter = cmp.Or(o.RerouteAfter, time.Minute)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	l := link.Wrap(o.Network, hostsOf(o.NameServers))
	o.Network, o.TLS = l, link.Resuming(o.TLS)
	observe := loginObserver{l}.observe
	s := new(Driver)
	handlers := remoting.Table{
		protocol.AnnounceEdge: {Handler: s.hearAnnouncement},
		protocol.InspectEdge:  {Handler: s.serveCore, Limit: maxCoreCalls},
		protocol.ManageEdge:   {Handler: s.serveCore, Limit: maxCoreCalls},
	}
	c, err := client.New(client.Options{
		NameServers: o.NameServers, Network: sessionNetwork{l}, TLS: o.TLS, Signer: o.Signer, RouteInterval: o.RouteInterval, Logger: o.Logger,
		CallTimeout: o.Timeout, OnDeposed: s.abandon, OnOutcome: observe,
		Handlers: handlers, Quiet: true, AskChanges: s.askChanges,
	})
	if err != nil {
		return nil, fmt.Errorf("rocketmq upstream: %w", err)
	}
	p, err := client.NewProducer(c, client.ProducerOptions{Group: o.Group, DefaultQueues: autoCreatedQueues})
	if err != nil {
		return nil, fmt.Errorf("rocketmq upstream: %w", err)
	}
	*s = Driver{
		o: o, logger: o.Logger, link: l, client: c, producer: p,
		conns:     make(map[string]*brokerConn),
		processes: make(map[string]brokerProcess),
		frames:    sync.Pool{New: func() any { return new(frame) }},
	}
	s.cluster = int64(xxhash.Sum64String(s.Destination()))
	s.Core = forward.New(s, o.Logger)
	s.users.started, s.sessionEnded = make(chan struct{}), wake.NewSignal()
	for apart := range s.remotes {
		options := remoting.ClientOptions{
			Network: meteredNetwork{l, s, apart}, TLS: o.TLS, Signer: o.Signer, Logger: o.Logger, ConnectTimeout: o.Timeout, OnOutcome: observe, Table: handlers,
			WriteTimeout: 24 * time.Hour, // the network's meters end a write that makes no progress
		}
		if apart > 0 {
			options.IdleTimeout = quietAfter
		}
		s.remotes[apart] = remoting.NewClient(options)
	}
	s.replies = replyRelay{group: o.Group, logger: o.Logger, admitted: map[string]time.Time{}, options: remoting.ClientOptions{
		Network: o.Network, TLS: o.TLS, Signer: o.Signer, Logger: o.Logger, ConnectTimeout: o.Timeout, OnOutcome: observe,
	}}
	return s, nil
}

// Destination identifies the cluster. Upstreams with the same value lead to the same place.
func (s *Driver) Destination() string {
	return "rocketmq " + strings.Join(slices.Sorted(slices.Values(s.o.NameServers)), ",")
}

// Serve keeps the connections until ctx ends.
func (s *Driver) Serve(ctx context.Context) error {
	s.link.FenceTunnels(s.Ledger().ConfirmMaster) // the core would take a deposed master for a clone
	if !s.users.start(s.client, s.announceStop) {
		return errors.New("the upstream has run already")
	}
	defer s.users.leave()
	group, ctx := errgroup.WithContext(ctx)
	for _, remote := range s.remotes {
		group.Go(func() error { return remote.Run(ctx) })
	}
	group.Go(func() error { return s.replies.run(ctx) })
	group.Go(func() error { s.reconnect(ctx); return nil })
	return group.Wait()
}

// Features implements forward.Sender.
func (s *Driver) Features() forward.Features {
	return forward.Features{
		Destination: s.Destination(), UseLedger: s.UseLedger, Link: s.link, LargeApart: true, BodyBytes: s.bodyBytes,
		Probe: s.Probe, Verify: s.Verify, VerifySluice: s.verifySluice, AskTime: s.askTime, Queues: s.Queues, CanDelay: s.CanDelay, Rerouted: s.Rerouted, Tally: s.Tally,
		CheckReplay: s.checkReplay,
		Rate:        s.rate.Load, Reports: s, RelayReplies: s.RelayReplies, ExpectReplies: s.ExpectReplies,
		UseAgent: func(a fleet.Agent) { s.agent = a }, Enrolled: s.agent != nil, Denial: s.denial, Downlinks: fetcher{s},
	}
}

// bodyBytes is forward.Features.BodyBytes. It assumes Sluice brokers until one takes only plain sends.
func (s *Driver) bodyBytes(m *message.Message, c forward.Compression) int {
	plain := false
	s.mu.Lock()
	for _, conn := range s.conns {
		plain = plain || conn.unsupportedAt.Load() != nil
	}
	s.mu.Unlock()
	if c == forward.Auto && !plain {
		c = forward.Zstd
	}
	return c.ShrunkBytes(m.Body)
}

// Rerouted returns a channel that is closed when a master has been replaced.
func (s *Driver) Rerouted() <-chan struct{} { return s.client.MasterChanged() }

// Reset drops all connections, and with Resolve the routes.
func (s *Driver) Reset(r forward.Remedy) {
	if r == forward.Resolve {
		s.client.ForgetRoutes()
	}
	s.client.Remote().CloseConns()
	for _, remote := range s.remotes {
		remote.CloseConns()
	}
}

// abandon fails the requests to a master that has been replaced.
func (s *Driver) abandon(addr string) {
	for _, remote := range s.remotes {
		remote.Abandon(addr)
	}
	s.replies.abandon(addr)
}

// Queues is the number of queues that can be written upstream, 0 when no name
// server knows the topic.
func (s *Driver) Queues(ctx context.Context, topic string) (int, error) {
	s.client.UseRoute(topic)
	route, err := s.client.Route(ctx, topic)
	if errors.Is(err, client.ErrTopicNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("%w: %w", forward.ErrUnavailable, err)
	}
	return len(route.Write), nil
}

func (s *Driver) takeFrame() *frame { return s.frames.Get().(*frame) }

// putFrame keeps a frame for the next request, unless a rare large message has made it grow.
func (s *Driver) putFrame(f *frame) {
	if max(cap(f.entries), cap(f.packed)) <= 2*s.o.MaxBatchBytes {
		s.frames.Put(f)
	}
}
