package upstream

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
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
	RouteInterval time.Duration // the age at which a route that is used is refreshed; default 30 s

	// RerouteAfter is how long messages with an unknown outcome wait for their Sluice broker when
	// the route leads to another, before they go there and are reported; default 1 min.
	RerouteAfter time.Duration

	Logger *slog.Logger // nil: discard
}

// RocketMQ sends to a RocketMQ cluster. A topic that does not exist there is created by its first
// message, if a broker allows that.
//
// Each local queue leads to one upstream queue. A Sluice broker stores each message once, with
// many requests in flight. Any other broker gets plain sends, for which Start waits.
type RocketMQ struct {
	wrapper
	driver *rocketmq.Driver
}

var _ Pipeliner = (*RocketMQ)(nil)

// ErrNoLanding means that a receiver is not a Sluice broker and has no idempotent produce requests.
var ErrNoLanding = forward.ErrNoCursor

// A Requester is the connection of a local client that waits for replies.
type Requester interface {
	Call(context.Context, *protocol.Command) (*protocol.Command, error)
}

// NewRocketMQ checks o; it opens no connection.
func NewRocketMQ(o RocketMQOptions) (*RocketMQ, error) {
	driver, err := rocketmq.New(rocketmq.Options(o))
	if err != nil {
		return nil, err
	}
	return &RocketMQ{wrapper{driver}, driver}, nil
}

// Destination identifies the cluster. Upstreams with the same value lead to the same place.
func (s *RocketMQ) Destination() string { return s.driver.Destination() }

// Probe tells whether a name server answers the sender and accepts its credentials.
func (s *RocketMQ) Probe(ctx context.Context) error { return s.driver.Probe(ctx) }

// Verify returns nil if a name server and a master, preferably one of topic, accept the sender's credentials.
// After a success it sends nothing while that master stays connected. Do not call it concurrently with itself or SendReport.
func (s *RocketMQ) Verify(ctx context.Context, topic string) error {
	return s.driver.Verify(ctx, topic)
}

// CanDelay reports whether the cluster holds delayed messages until they are due, as far as is known.
func (s *RocketMQ) CanDelay() bool { return s.driver.CanDelay() }

// Rerouted implements Rerouter.
func (s *RocketMQ) Rerouted() <-chan struct{} { return s.driver.Rerouted() }

// NewClient makes a client with the sender's addresses and credentials, for the caller to run.
func (s *RocketMQ) NewClient() (*client.Client, error) { return s.driver.NewClient() }

// A SharedClient is the sender's own client, lent to a downlink.
type SharedClient = rocketmq.SharedClient

// ShareClient lends the sender's client, which keeps one quiet connection to each broker. The caller must call
// its Release. If the sender does not run, the caller gets a client of its own.
func (s *RocketMQ) ShareClient(ctx context.Context) (*SharedClient, error) {
	return s.driver.ShareClient(ctx)
}

// RelayReplies passes replies to forwarded requests on to local clients. find returns the
// connection of the client with an id, or false if it is not connected.
func (s *RocketMQ) RelayReplies(find func(clientID string) (Requester, bool)) {
	s.driver.RelayReplies(func(clientID string) (forward.Requester, bool) { return find(clientID) })
}

// ExpectReplies reserves a place for a local client that is about to store a request, or returns why
// its replies cannot be relayed. It does not wait for the network.
func (s *RocketMQ) ExpectReplies(clientID string) error { return s.driver.ExpectReplies(clientID) }

// SendReport tells a Sluice broker how this edge is doing, and returns the bytes that took. A sidecar calls it
// about once a minute, never concurrently. The bytes are not part of Stats.
func (s *RocketMQ) SendReport(ctx context.Context, figures fleet.Figures, link fleet.Link, topics []string) (bytes int) {
	return s.driver.SendReport(ctx, figures, link, topics)
}

// ReportRejection returns why the upstream rejected the last report that it responded to, or nil.
func (s *RocketMQ) ReportRejection() error { return s.driver.ReportRejection() }

// Tally calls found with every run of a source's messages in [from, to) that an upstream topic
// holds, in any queue of any broker. trimmed says that one of them has deleted old messages. The
// error wraps ErrNoLanding where a broker cannot tell. It may run beside Send. Of a source
// that is not spooled each message is a run.
func (s *RocketMQ) Tally(ctx context.Context, n Note, topic string, from, to int64, found func(protocol.LandedRun) error) (trimmed bool, err error) {
	return s.driver.Tally(ctx, n.core(), topic, from, to, found)
}
