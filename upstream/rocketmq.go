package upstream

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
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/internal/progress"
)

// RocketMQOptions configure a RocketMQ sender. Only NameServers is required.
type RocketMQOptions struct {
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
	RouteInterval time.Duration // how often routes are refreshed; default 30 s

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

// RocketMQ sends to a RocketMQ cluster. A topic that does not exist there is created by its first
// message, if a broker allows that.
//
// Each local queue leads to one upstream queue (target.go). A Sluice broker stores each message once, with
// many requests in flight (cursor.go, request.go). Any other broker gets plain sends (plain.go).
type RocketMQ struct {
	o        RocketMQOptions
	logger   *slog.Logger
	cluster  int64 // see Site.Cluster
	client   *client.Client
	producer *client.Producer
	// remote has the connections that carry messages. They are not the client's, whose heartbeats
	// would time out behind a full window on a slow link and close the connection.
	remote  *remoting.Client
	network *progress.Network // of remote
	ledger  *Ledger
	audit   auditor
	frames  sync.Pool // of *frame
	plain   plainState
	replies replyRelay
	reports reportState

	mu    sync.Mutex
	conns map[string]*brokerConn // by address

	counters
}

var _ Pipeliner = (*RocketMQ)(nil)

// NewRocketMQ checks o; it opens no connection.
func NewRocketMQ(o RocketMQOptions) (*RocketMQ, error) {
	if o.Group == "" {
		o.Group = defaultGroup
	}
	if o.MaxBatchBytes == 0 {
		o.MaxBatchBytes = defaultBatchBytes
	}
	if o.MaxBatchBytes < leastBatchBytes || o.MaxBatchBytes > maxBatchBytes {
		return nil, fmt.Errorf("rocketmq upstream: batch of %d bytes: must be %d to %d", o.MaxBatchBytes, leastBatchBytes, maxBatchBytes)
	}
	if o.Timeout == 0 {
		o.Timeout = 10 * time.Second
	}
	o.RerouteAfter = cmp.Or(o.RerouteAfter, time.Minute)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	var s *RocketMQ
	c, err := client.New(client.Options{
		NameServers: o.NameServers, Network: o.Network, TLS: o.TLS, Signer: o.Signer, RouteInterval: o.RouteInterval, Logger: o.Logger,
		CallTimeout: o.Timeout, OnDeposed: func(addr string) { s.remote.Abandon(addr); s.replies.abandon(addr) },
	})
	if err != nil {
		return nil, fmt.Errorf("rocketmq upstream: %w", err)
	}
	p, err := client.NewProducer(c, client.ProducerOptions{Group: o.Group, DefaultQueues: autoCreatedQueues})
	if err != nil {
		return nil, fmt.Errorf("rocketmq upstream: %w", err)
	}
	s = &RocketMQ{
		o: o, logger: o.Logger, client: c, producer: p, ledger: memoryLedger(o.Logger),
		network: progress.NewNetwork(o.Network, o.Timeout),
		conns:   make(map[string]*brokerConn),
		frames:  sync.Pool{New: func() any { return new(frame) }},
	}
	s.cluster = int64(xxhash.Sum64String(s.Destination()))
	s.plain.cut = make(chan struct{}, 1)
	s.audit = auditor{s: s, wake: make(chan struct{}, 1), brokers: map[string]brokerProcess{}}
	s.remote = remoting.NewClient(remoting.ClientOptions{
		Network: s.network, TLS: o.TLS, Signer: o.Signer, Logger: o.Logger, ConnectTimeout: o.Timeout,
		WriteTimeout: 24 * time.Hour, // the network's meters end a write that makes no progress
	})
	s.replies = replyRelay{group: o.Group, logger: o.Logger, admitted: map[string]time.Time{}, options: remoting.ClientOptions{
		Network: o.Network, TLS: o.TLS, Signer: o.Signer, Logger: o.Logger, ConnectTimeout: o.Timeout,
	}}
	return s, nil
}

// Destination identifies the cluster. Upstreams with the same value lead to the same place.
func (s *RocketMQ) Destination() string {
	return "rocketmq " + strings.Join(slices.Sorted(slices.Values(s.o.NameServers)), ",")
}

// Run keeps connections, routes and heartbeats until ctx ends.
func (s *RocketMQ) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.client.Run(ctx) })
	group.Go(func() error { return s.remote.Run(ctx) })
	group.Go(func() error { return s.audit.run(ctx) })
	group.Go(func() error { return s.auditTails(ctx) })
	group.Go(func() error { return s.keepPositions(ctx) })
	group.Go(func() error { return s.replies.run(ctx) })
	return group.Wait()
}

// Rerouted implements Rerouter.
func (s *RocketMQ) Rerouted() <-chan struct{} { return s.client.MasterChanged() }

// Reset drops all connections, and with Resolve the routes.
func (s *RocketMQ) Reset(r Remedy) {
	if r == Resolve {
		s.client.ForgetRoutes()
	}
	s.client.Remote().CloseConns()
	s.remote.CloseConns()
}

// Queues is the number of queues that can be written upstream, 0 when no name
// server knows the topic.
func (s *RocketMQ) Queues(ctx context.Context, topic string) (int, error) {
	route, err := s.client.Route(ctx, topic)
	if errors.Is(err, client.ErrTopicNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return len(route.Write), nil
}

// Stats counts what was sent. Duplicates are those that a Sluice broker had already.
func (s *RocketMQ) Stats() Stats { return s.ledger.withRanges(s.counts()) }

// UseLedger gives the sender its identity and memory. It is called before any other method.
func (s *RocketMQ) UseLedger(l *Ledger) { s.ledger = l }

// Send stores the batch, see Sender.
func (s *RocketMQ) Send(ctx context.Context, b Batch) (accepted int, err error) {
	return sendAndWait(ctx, s, b)
}

func (s *RocketMQ) takeFrame() *frame { return s.frames.Get().(*frame) }

// putFrame keeps a frame for the next request, unless a rare large message has made it grow.
func (s *RocketMQ) putFrame(f *frame) {
	if max(cap(f.entries), cap(f.packed)) <= 2*s.o.MaxBatchBytes {
		s.frames.Put(f)
	}
}
