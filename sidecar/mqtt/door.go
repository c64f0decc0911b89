package mqtt

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"log/slog"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	mochi "github.com/mochi-mqtt/server/v2"
	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/membudget"
	"github.com/sluicemq/sluice/internal/rawsocket"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options configure a Door.
type Options struct {
	Listen         string        // host:port or unix:/path
	TLS            *tls.Config   // nil: plain; else TLS only
	MaxPacket      int           // bytes; default 1 MiB
	MaxConnections int           // and as many sessions of absent clients; default 1024
	MaxRetained    int           // bytes of all retained messages; default 8 MiB
	MaxQueued      int           // bytes that wait for all subscribers; default 32 MiB
	SessionExpiry  time.Duration // the longest that an absent client's session is kept; default 72 h
	Feeds          []Feed
	Settings

	// Confirm waits until an upstream has a stored message, and tells whether it has.
	Confirm func(ctx context.Context, topic string, at ingest.Stored) bool
	// Suspended, if not nil, returns an error while this replica accepts no messages. New clients are then
	// turned away, so that those with a second address try it.
	Suspended func() error

	Ingest  Ingest
	Topics  Topics // needed for Feeds
	Sockets *sockets.Set
	Budget  *membudget.Budget // memory that messages share with the other inputs; nil: a budget of the door's own
	Dir     string            // for the retained messages; it exists
	FS      segment.FS        // default the operating system's
	Logger  *slog.Logger
}

// Settings are the options that can change while a Door runs.
type Settings struct {
	Routes []Route // the first that matches counts; what none matches is refused
}

// Ingest decides who may do what, and stores; *ingest.Door is one.
type Ingest interface {
	Authenticate(c ingest.Client) error
	MaySend(c ingest.Client, topic string) error
	MayRead(c ingest.Client, topic string) error
	PutPrefix(ctx context.Context, c ingest.Client, topic string, messages []ingest.Message) (int, []ingest.Stored, error)
}

// Topics reads local topics; *ingest.Path is one.
type Topics interface {
	End(topic string) (ingest.Position, error)
	Follow(ctx context.Context, topic string, from ingest.Position, f func([]message.Message) error) error
}

func (o *Options) setDefaults() {
	o.MaxPacket, o.MaxConnections = cmp.Or(o.MaxPacket, 1<<20), cmp.Or(o.MaxConnections, 1024)
	o.MaxRetained, o.MaxQueued = cmp.Or(o.MaxRetained, 8<<20), cmp.Or(o.MaxQueued, 32<<20)
	if o.Budget == nil {
		o.Budget = membudget.New(membudget.Default)
	}
	o.SessionExpiry = cmp.Or(o.SessionExpiry, 72*time.Hour)
	o.FS, o.Logger = cmp.Or(o.FS, segment.OS()), cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// A Door is an MQTT server. Its methods are safe for concurrent use.
type Door struct {
	o        Options
	settings atomic.Pointer[Settings]
	listener net.Listener
	server   *mochi.Server
	queued   queued
	sessions sessions
	retained *retained
	feedFrom []ingest.Position
	mark     string
	log      *slog.Logger
	warnings *rate.Limiter
	problem  atomic.Value // string

	connections, filterBytes, overlooked       atomic.Int64
	turnedAway, refused, unstored, notRetained atomic.Int64
}

// New loads the retained messages and binds the socket. Run or Close must follow.
func New(o Options) (*Door, error) {
	o.setDefaults()
	d := &Door{
		o: o, log: o.Logger, warnings: rate.NewLimiter(rate.Every(10*time.Second), 5), mark: rand.Text()[:10],
		queued:   queued{limit: int64(o.MaxQueued)},
		sessions: sessions{latest: map[string]*tenancy{}, served: map[string]subscriber{}, absent: map[*tenancy]time.Time{}},
	}
	err := o.Settings.Check()
	if err != nil {
		return nil, err
	}
	d.Apply(o.Settings)
	for _, f := range o.Feeds {
		if err := f.Check(); err != nil {
			return nil, fmt.Errorf("feed: %w", err)
		}
		end, _ := o.Topics.End(f.Topic) // a topic that cannot be read is no reason not to start; follow reports it
		d.feedFrom = append(d.feedFrom, end)
	}
	if d.retained, err = loadRetained(o.FS, o.Dir, o.MaxRetained, o.Logger); err != nil {
		return nil, err
	}
	can := mochi.NewDefaultServerCapabilities()
	can.MaximumClientWritesPending, can.MaximumSessionExpiryInterval = 0, uint32(min(o.SessionExpiry/time.Second, math.MaxUint32))
	// Its log has whole packets, with their passwords.
	d.server = mochi.New(&mochi.Options{Capabilities: can, ClientNetReadBufferSize: 64, Logger: slog.New(slog.DiscardHandler)})
	if err := d.server.AddHook(&hooks{}, nil); err != nil {
		return nil, err
	}
	if d.listener, err = o.Sockets.Listen(o.Listen); err != nil {
		return nil, err
	}
	return d, nil
}

// Addr is the address that the door listens on.
func (d *Door) Addr() net.Addr { return d.listener.Addr() }

// Close releases a door that will not be run.
func (d *Door) Close() { _ = d.listener.Close() }

// Run serves until ctx ends. Then it stores and answers what has arrived, and publishes the wills.
// A connection has four goroutines: reader, answerBursts, deliver, and one of mochi's that sleeps.
// The first stays for as long as the session. sendHeld joins them when an upstream is late.
func (d *Door) Run(ctx context.Context) {
	var running sync.WaitGroup
	running.Go(func() { sockets.Serve(ctx, d.listener, func(conn net.Conn) { d.serve(ctx, conn) }) })
	running.Go(func() { d.keepSaving(ctx) })
	for i, f := range d.o.Feeds {
		running.Go(func() { d.follow(ctx, f, d.feedFrom[i]) })
	}
	running.Wait()
	d.saveRetained()
}

func (d *Door) serve(ctx context.Context, conn net.Conn) {
	if d.connections.Add(1) > int64(d.o.MaxConnections) {
		d.connections.Add(-1)
		d.turnedAway.Add(1)
		d.warn("MQTT door is at max_connections", "from", conn.RemoteAddr())
		_ = conn.Close()
		return
	}
	c := &connection{Conn: conn, socket: conn, door: d, client: ingest.ClientOf(conn), inbox: newInbox(d.o.Budget), aliases: map[uint16]string{}}
	if d.o.TLS != nil {
		c.Conn = tls.Server(conn, d.o.TLS)
	}
	c.stream = rawsocket.Wrap(c.Conn)
	c.in = bufio.NewReaderSize(c.stream, readBuffer)
	c.serve(ctx)
	d.connections.Add(-1)
	if c.tenancy != nil {
		d.outlast(ctx, c)
	}
}

// Check says what is wrong with settings, and changes nothing.
func (s Settings) Check() error {
	for _, r := range s.Routes {
		if err := r.Check(); err != nil {
			return fmt.Errorf("route: %w", err)
		}
	}
	return nil
}

// Apply puts checked settings into force, for open connections too.
func (d *Door) Apply(s Settings) { d.settings.Store(&s) }

// Figures say how the door is doing.
func (d *Door) Figures() ingest.Figures {
	problem, _ := d.problem.Load().(string)
	return ingest.Figures{
		Sources: d.connections.Load(), TurnedAway: d.turnedAway.Load(), WaitingBytes: d.queued.bytes.Load(), Problem: problem,
		Dropped: map[string]int64{
			"refused": d.refused.Load(), "not-stored": d.unstored.Load(),
			"not-retained": d.notRetained.Load(), "not-delivered": d.queued.dropped.Load(),
		},
	}
}

// warn logs what clients can cause at will, and so not every time.
func (d *Door) warn(what string, args ...any) {
	if d.warnings.Allow() {
		d.log.Warn(what, args...)
	}
}
