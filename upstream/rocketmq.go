package upstream

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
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

	Timeout       time.Duration // of one request; default 10 s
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
	// Frames start small and double with each success, so that a slow link is
	// found out without a time-out; they halve after one.
	firstBatchBytes = 64 << 10
	leastBatchBytes = 4 << 10
	// maxMessageBytes is only a guard: what is too large is the broker's to say.
	maxMessageBytes = 64 << 20
)

// RocketMQ sends to a RocketMQ cluster. Topics that do not exist there are
// created by their first message if a broker allows it.
//
// Each local queue leads to one upstream queue, by its number modulo their
// count: the mapping stays as long as the topic's upstream queues do, and a change
// counts from the next request on.
//
// On a Sluice broker messages land exactly once, several requests under way (claim.go,
// round.go). Any other gets plain sends (plain.go), one at a time per upstream queue, whose
// messages share the born time of the first.
type RocketMQ struct {
	o        RocketMQOptions
	logger   *slog.Logger
	client   *client.Client
	producer *client.Producer
	// remote has the landing connections. They are not the client's, whose heartbeats would
	// time out behind a round on a slow link and take the connection with them.
	remote *remoting.Client
	ledger *Ledger
	frames sync.Pool // of *frame: large buffers, as many as requests under way

	// ceiling is the largest body that the brokers seem to take, in bytes.
	ceiling atomic.Int64

	mu      sync.Mutex
	lanes   map[Source]*lane
	links   map[string]*link                        // by address
	targets map[protocol.MessageQueue]chan struct{} // one token each: the right to send

	counters
}

var _ Sender = (*RocketMQ)(nil)

// A lane is what is remembered of one source between requests. It belongs
// to the Send under way.
type lane struct {
	limit     int       // bytes of the next round or plain request
	ticket    int64     // for the cursor; 0: it has to be opened
	waiting   time.Time // since when for a broker that the route has left
	suspect   int       // messages at the front of which one is illegal; 0: none known
	suspected int       // bytes of the request that was found illegal as a whole
}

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
	c, err := client.New(client.Options{
		NameServers: o.NameServers, Network: o.Network, TLS: o.TLS, Signer: o.Signer, RouteInterval: o.RouteInterval, Logger: o.Logger,
	})
	if err != nil {
		return nil, fmt.Errorf("rocketmq upstream: %w", err)
	}
	p, err := client.NewProducer(c, client.ProducerOptions{Group: o.Group, MaxMessageBytes: maxMessageBytes, CompressOver: -1})
	if err != nil {
		return nil, fmt.Errorf("rocketmq upstream: %w", err)
	}
	s := &RocketMQ{
		o: o, logger: o.Logger, client: c, producer: p, ledger: passingLedger(o.Logger),
		remote:  remoting.NewClient(remoting.ClientOptions{Network: o.Network, TLS: o.TLS, Signer: o.Signer, Logger: o.Logger}),
		links:   make(map[string]*link),
		frames:  sync.Pool{New: func() any { return new(frame) }},
		lanes:   make(map[Source]*lane),
		targets: make(map[protocol.MessageQueue]chan struct{}),
	}
	s.ceiling.Store(int64(o.MaxBatchBytes))
	return s, nil
}

// Run keeps connections, routes and heartbeats until ctx ends.
func (s *RocketMQ) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.client.Run(ctx) })
	group.Go(func() error { return s.remote.Run(ctx) })
	return group.Wait()
}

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
func (s *RocketMQ) Stats() Stats { return s.ledger.withDoubts(s.counts()) }

// UseLedger gives the sender its identity and memory. It is called before any other method.
func (s *RocketMQ) UseLedger(l *Ledger) { s.ledger = l }

// Send stores the batch, see Sender.
func (s *RocketMQ) Send(ctx context.Context, b Batch) (accepted int, err error) {
	if len(b.Messages) == 0 {
		return 0, nil
	}
	d := delivery{
		s: s, lane: s.lane(b.Source), account: s.ledger.take(&b),
		topic: cmp.Or(b.Topic, b.Source.Topic), compression: b.Compression, rest: b.Messages,
	}
	defer s.ledger.put(d.account)
	err = d.run(ctx)
	return len(b.Messages) - len(d.rest), err
}

func (s *RocketMQ) lane(key Source) *lane {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lanes[key]
	if l == nil {
		l = &lane{limit: firstBatchBytes}
		s.lanes[key] = l
	}
	return l
}

func (s *RocketMQ) takeFrame() *frame { return s.frames.Get().(*frame) }

// putFrame keeps a frame for the next request, unless a rare large message has made it grow.
func (s *RocketMQ) putFrame(f *frame) {
	if f.batch = (client.Batch{}); max(cap(f.entries), cap(f.packed)) <= 2*s.o.MaxBatchBytes {
		s.frames.Put(f)
	}
}
