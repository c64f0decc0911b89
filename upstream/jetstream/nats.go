// Package jetstream is the driver for NATS JetStream. It avoids fast ingest, which skips duplicates silently and
// does not report every write error.
package jetstream

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Options configure a Driver. Only URL is required.
type Options struct {
	URL  string // nats://host:port, several joined by commas
	Name string // of the connection, as the server lists it; default "sluice"
	TLS  *tls.Config

	Network sockets.Network // dials servers; nil: the operating system's

	User, Password  string
	Token           string
	CredentialsFile string // JWT and seed, as made by nsc, or only an nkey seed

	TLSFirst    bool   // start the TLS handshake before the server's greeting; implies TLS
	InboxPrefix string // prefix of reply subjects; default "_INBOX"
	Domain      string // JetStream domain of the stream; empty: that of the connected server

	// Stream, when set, is the only stream that may take the messages: a subject
	// that leads to another one is an error.
	Stream string

	// Subject is the template of subjects, with {topic} and {queue}; default
	// "sluice.{topic}". Characters of a topic that subjects do not allow become
	// '_'.
	Subject string

	// MaxPending is the most messages without acknowledgement at once; default 32768.
	MaxPending int

	// Order selects how messages are kept in order; default OrderAuto.
	Order OrderMode

	// SharedStream says that another sender of this edge may publish the same messages to the same
	// stream, on other subjects or with other content. Every message id then covers both.
	SharedStream bool

	// AckTimeout limits a handshake, and the wait for a response while no bytes move; default 10 s.
	AckTimeout time.Duration

	// ReconnectWait is the pause between attempts to connect, to which up to the
	// same is added at random; default 1 s.
	ReconnectWait time.Duration

	// ReadersDecompress says that all who read the stream know HeaderEncoding. Without it bodies
	// travel plain, whatever a Batch asks for.
	ReadersDecompress bool

	// Create, when set, makes Stream if it does not exist. A stream that exists is
	// left as it is.
	Create *StreamOptions

	// OnDuplicate, when set, hears of each message that the server recognised as
	// one that it has. It must not wait.
	OnDuplicate func(topic string, queue int, m *message.Message)

	Logger *slog.Logger // nil: discard
}

// An OrderMode selects how a NATS sender keeps messages in order when the stream fails to store one.
type OrderMode string

// The order modes.
const (
	// OrderAuto uses atomic batches if the stream allows them, and OrderPipelined otherwise.
	OrderAuto OrderMode = "auto"
	// OrderPipelined publishes ahead of the acknowledgements and reports each reordering.
	OrderPipelined OrderMode = "pipelined"
	// OrderStrict keeps at most one message of an ordering key unacknowledged.
	OrderStrict OrderMode = "strict"
)

// StreamOptions are those of a stream in file storage that the sender creates.
type StreamOptions struct {
	Subjects   []string      // default: Options.Subject with '*' for each token that has a variable
	Replicas   int           // default 1
	MaxBytes   int64         // 0: no limit
	MaxAge     time.Duration // 0: no limit
	Duplicates time.Duration // how long message ids are remembered; default 2 min
}

func (o Options) withDefaults() (Options, error) {
	if o.URL == "" {
		return o, errors.New("no URL")
	}
	o.Name = cmp.Or(o.Name, "sluice")
	o.InboxPrefix = cmp.Or(o.InboxPrefix, "_INBOX")
	o.Subject = cmp.Or(o.Subject, "sluice.{topic}")
	if strings.ContainsAny(o.Subject, " \t\r\n*>") || strings.Contains(o.Subject, "..") ||
		strings.Trim(o.Subject, ".") != o.Subject || strings.HasPrefix(o.Subject, "$") {
		return o, fmt.Errorf("subject %q is not one that can be published to", o.Subject)
	}
	o.MaxPending = cmp.Or(o.MaxPending, 32768)
	if o.MaxPending < 0 {
		return o, fmt.Errorf("max pending %d is negative", o.MaxPending)
	}
	switch o.Order {
	case "":
		o.Order = OrderAuto
	case OrderAuto, OrderPipelined, OrderStrict:
	default:
		return o, fmt.Errorf("unknown order mode %q", o.Order)
	}
	if strings.ContainsAny(o.InboxPrefix, " \t\r\n*>") || strings.Contains("."+o.InboxPrefix+".", "..") {
		return o, fmt.Errorf("inbox prefix %q is not a literal subject", o.InboxPrefix)
	}
	if strings.ContainsAny(o.Stream+o.Domain, " \t\r\n.*>") {
		return o, fmt.Errorf("stream %q or domain %q has a space, dot or wildcard", o.Stream, o.Domain)
	}
	if o.AckTimeout < 0 || o.ReconnectWait < 0 {
		return o, errors.New("the acknowledgement timeout or the reconnect wait is negative")
	}
	o.AckTimeout = cmp.Or(o.AckTimeout, 10*time.Second)
	o.ReconnectWait = cmp.Or(o.ReconnectWait, time.Second)
	if o.Create != nil && o.Stream == "" {
		return o, errors.New("a stream to create needs a name")
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o, nil
}

// A Driver sends to NATS JetStream. Each message has an id by which the stream drops duplicates within
// its duplicate window. docs/upstreams/jetstream.md describes the order modes and the loss detection.
type Driver struct {
	*forward.Core
	o           Options
	destination string
	logger      *slog.Logger
	link        *link.Link
	meter       *link.Meter

	conn       atomic.Pointer[natsConn]     // nil while there is none
	socket     atomic.Pointer[queuedConn]   // the last one that Serve dialled
	down       atomic.Pointer[error]        // why there is no connection
	discovered atomic.Pointer[[]natsServer] // announced by the cluster
	lost       atomic.Pointer[lostConn]     // the last connection that has ended

	tried     chan struct{} // closed when the first connection is ready or has failed
	markTried func()

	info atomic.Pointer[streamInfo] // the stream's last description; nil if there has been none
	// latest is the last description of any stream. It tells the server's time.
	latest atomic.Pointer[streamInfo]
	// generation rises whenever acknowledgements received so far may no longer hold: with each
	// connection and each loss. Batches that were started earlier are then sent again.
	generation atomic.Uint64
	sources    natsSources
}

var _ forward.Sender = (*Driver)(nil)

// New checks o; it opens no connection.
func New(o Options) (*Driver, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("nats upstream: %w", err)
	}
	o.TLS = link.Resuming(o.TLS)
	s := &Driver{o: o, destination: o.destination(), logger: o.Logger, link: link.Wrap(o.Network, hostsOf(o.URL)), meter: link.NewMeter(o.AckTimeout)}
	s.Core = forward.New(s, o.Logger)
	s.UseSettings(s.Destination())
	s.sources.active = map[forward.Source]*natsSource{}
	s.down.Store(&errNotRunning)
	s.tried = make(chan struct{})
	s.markTried = sync.OnceFunc(func() { close(s.tried) })
	return s, nil
}

var (
	errNotRunning   = errors.New("not running")
	errNotConnected = errors.New("no connection yet")
)

// Serve keeps a connection until ctx ends. After the first attempt, while there is none, Send fails at once.
//
// The client library does not reconnect by itself: it would carry a source's later messages over to
// the new connection and leave a hole where the old one broke.
func (s *Driver) Serve(ctx context.Context) error {
	defer s.down.Store(&errNotRunning)
	s.down.Store(&errNotConnected)
	for logged := false; ; logged = true {
		c, server, err := s.connect(ctx)
		if err == nil {
			logged, err = false, s.serve(ctx, c, server)
			s.lost.Store(&lostConn{server, time.Now()})
		}
		if ctx.Err() != nil {
			return nil
		}
		err = fmt.Errorf("not connected to %s: %w", withoutUsers(s.o.URL), err)
		s.down.Store(&err)
		s.markTried()
		if !logged {
			s.logger.Warn("nats disconnected", "err", err)
		}
		wait := s.o.ReconnectWait
		if !wake.Sleep(ctx, wait+rand.N(wait)) {
			return nil
		}
	}
}

// connect opens the publishing connection.
func (s *Driver) connect(ctx context.Context) (*natsConn, natsServer, error) {
	var socket *queuedConn
	wrap := func(raw net.Conn) net.Conn {
		socket = newQueuedConn(raw, s.meter)
		s.socket.Store(socket)
		return socket
	}
	// The library's own pings and write timeout would close a slow connection whose bytes move.
	nc, server, err := s.dial(ctx, wrap, nats.PingInterval(0), nats.FlusherTimeout(0), nats.SkipSubjectValidation())
	if err != nil {
		return nil, server, err
	}
	c, err := newNATSConn(s, nc, socket)
	if err != nil {
		nc.Close()
	}
	return c, server, err
}

// serve offers a connection to senders and maintains it, until it breaks or ctx ends.
func (s *Driver) serve(ctx context.Context, c *natsConn, server natsServer) error {
	defer c.close(nats.ErrConnectionClosed)
	defer context.AfterFunc(ctx, c.closeAfterGuests)()
	s.logger.Info("nats connected", "server", withoutUsers(server.url))
	s.generation.Add(1)
	if s.o.Stream == "" {
		c.probeUnnamedStreams(ctx)
	}
	if err := s.inspect(ctx, c); err != nil {
		return err
	}
	s.conn.Store(c)
	defer s.conn.Store(nil)
	s.greet(c)
	s.markTried()

	s.AuditNow()
	c.watchSilence()
	s.rememberServers(server, c.nc)
	return context.Cause(c.alive)
}

// connected returns the connection to publish on.
func (s *Driver) connected() (*natsConn, error) {
	c := s.conn.Load()
	if c == nil {
		return nil, fmt.Errorf("%w: %w", forward.ErrUnavailable, *s.down.Load())
	}
	if err := context.Cause(c.alive); err != nil {
		return nil, fmt.Errorf("%w: not connected to %s: %w", forward.ErrUnavailable, withoutUsers(s.o.URL), err)
	}
	return c, nil
}

// Reset drops the connection, and with Resolve the servers that are not in the URL.
func (s *Driver) Reset(r forward.Remedy) {
	if r == forward.Resolve {
		s.discovered.Store(nil)
	}
	if socket := s.socket.Load(); socket != nil {
		_ = socket.Close()
	}
}

// Features implements forward.Sender.
func (s *Driver) Features() forward.Features {
	return forward.Features{
		Destination: s.Destination(), BatchLimit: s.batchLimit, UseLedger: s.UseLedger, Link: s.link, Probe: s.Probe, Verify: s.Verify,
		AskTime: s.askTime, Downlinks: fetcher{driver: s},
	}
}

// Destination returns a text that is equal for two senders with the same servers, domain, stream
// and subject template. It contains no credentials and does not depend on the order of the servers.
func (s *Driver) Destination() string { return s.destination }

func (o *Options) destination() string {
	servers := strings.Split(withoutUsers(o.URL), ",")
	for i, server := range servers {
		if _, host, ok := strings.Cut(server, "://"); ok {
			server = host
		}
		servers[i] = strings.ToLower(strings.Trim(server, " /"))
	}
	slices.Sort(servers)
	return fmt.Sprintf("nats %s domain=%s stream=%s subject=%s", strings.Join(slices.Compact(servers), ","), o.Domain, o.Stream, o.Subject)
}
