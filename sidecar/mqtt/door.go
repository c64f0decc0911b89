package mqtt

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/mqttstate"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sidecar/internal/commands/expiry"
	"github.com/sluicemq/sluice/sidecar/internal/commands/tracking"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options configure a Door.
type Options struct {
	Listen         string        // host:port or unix:/path
	Listener       net.Listener  // if not nil, it is bound to Listen already, and the Door that New returns owns it
	TLS            *tls.Config   // nil: plain; else TLS only
	MaxPacket      int           // bytes; default 1 MiB
	MaxConnections int           // and as many sessions of absent clients; default 1024
	MaxRetained    int           // bytes of all retained messages; default 16 MiB, or half of MaxQueued if that is less
	MaxQueued      int           // bytes that wait for all subscribers; default 32 MiB
	SessionExpiry  time.Duration // the longest that an absent client's session is kept; default no limit
	Feeds          []Feed
	Settings

	// Confirm waits until an upstream has a stored message, and tells whether it has.
	Confirm func(ctx context.Context, topic string, at ingest.Stored) bool
	// Suspended, if not nil, returns an error while this replica accepts no messages. New clients are then
	// turned away, so that those with a second address try it.
	Suspended func() error
	// Skipped, if not nil, is told of messages that are dropped without their sender's knowledge. It must not block.
	Skipped func(ingest.Skip)
	// Absent checks the rights of sessions whose client is away. If it is nil, they are checked when the client returns.
	Absent AbsentRights
	// Log finds QoS 2 messages whose storing was interrupted. If it is nil, they may be stored twice.
	Log mqttstate.Log
	// Expiry (may be nil) withholds the commands that a feed has queued or retained once their time to live is over.
	Expiry *expiry.Judge
	// Commands (may be nil) is told what subscribers do with those commands.
	Commands *tracking.Tracker
	// Age (may be nil) returns how long a record has been in the log, which a feed takes from its Message Expiry Interval.
	Age func(logOffset int64) time.Duration
	// Readable is ingest.Door.HasReadRight. If it is nil, only the right to a bridge's own topic counts for its messages.
	Readable func(c ingest.Client, topic string) bool
	// Reply is ingest.Door.Reply. If it is nil, replies are messages like any other.
	Reply func(ctx context.Context, c ingest.Client, token string, reply ingest.Message) error

	Ingest  Ingest
	Topics  Topics // needed for Feeds and Bridges
	Sockets *sockets.Set
	Budget  *membudget.Budget // memory that messages share with the other inputs; nil: a budget of the door's own
	Dir     string            // for retained messages and sessions; it exists
	FS      segment.FS        // default the operating system's
	Logger  *slog.Logger
}

// Settings are the options that can change while a Door runs.
type Settings struct {
	Routes  []Route  // the first that matches counts; what none matches is refused
	Bridges []Bridge // one that is removed lasts until the Door stops
}

// Ingest decides who may do what, and stores; *ingest.Door is one.
type Ingest interface {
	Authenticate(c ingest.Client) error
	MaySend(c ingest.Client, topic string) error
	MayRead(c ingest.Client, topic string) error
	PutPrefix(ctx context.Context, c ingest.Client, topic string, messages []ingest.Message) (int, []ingest.Stored, error)
	Record(err error, describe func() ingest.Attempt)
	Exceeded(limit, client, effect string)
}

// AbsentRights checks the rights of a user whose password is not at hand; *ingest.Door is one.
type AbsentRights interface {
	MaySendAbsent(c ingest.Client, topic string) error
	MayReadAbsent(c ingest.Client, topic string) error
}

// Topics reads local topics; *ingest.Path is one.
type Topics interface {
	End(topic string) (ingest.Position, error)
	Follow(ctx context.Context, topic string, from ingest.Position, with ingest.Follower) error
}

func (o *Options) setDefaults() {
	o.MaxPacket, o.MaxConnections = cmp.Or(o.MaxPacket, 1<<20), cmp.Or(o.MaxConnections, 1024)
	o.MaxQueued = cmp.Or(o.MaxQueued, 32<<20)
	o.MaxRetained = cmp.Or(o.MaxRetained, min(16<<20, o.MaxQueued/2)) // a new subscriber's queue must hold them all
	if o.Budget == nil {
		o.Budget = membudget.New(membudget.Default)
	}
	o.SessionExpiry = cmp.Or(o.SessionExpiry, neverExpires*time.Second)
	o.FS, o.Logger = cmp.Or(o.FS, segment.OS()), cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

// A Door is an MQTT server. Its methods are safe for concurrent use.
type Door struct {
	o        Options
	settings atomic.Pointer[Settings]
	listener net.Listener
	warnings

	connections      connections
	poller           poller
	storers, senders *pool
	sessions         sessionTable
	displacing       sync.Mutex // held while stale sessions are chosen and ended, so that no caller misses space that is being freed
	unstoredWills    willRetries
	tree             tree
	groups           groups
	queued           queueBudget
	retained         *retained
	store            *mqttstate.Store
	restored         mqttstate.Restored // until Run
	feedFrom         []ingest.Position
	bridges          bridges

	drops                                 drops
	rejectedConnections, rejectedMessages atomic.Int64
	fastReaders, smallReaders, receipts   atomic.Int64 // of all connections and sessions
}

// New loads retained messages and sessions, and binds the socket. Run or Close must follow.
func New(o Options) (*Door, error) {
	o.setDefaults()
	d := &Door{
		o: o, warnings: warnings{log: o.Logger, kinds: map[warningKind]*warningRate{}}, drops: drops{skipped: o.Skipped},
		connections: connections{open: map[*connection]struct{}{}}, storers: newPool(), senders: newPool(),
		sessions: sessionTable{byID: map[sessionKey]*session{}}, tree: tree{nodes: map[edge]*node{}}, queued: queueBudget{limit: int64(o.MaxQueued)},
		unstoredWills: willRetries{byClient: map[sessionKey]*willRetry{}}, groups: groups{byFilter: map[string]*group{}},
		bridges: bridges{added: wake.NewSignal(), all: map[Bridge]bool{}, positions: map[string]ingest.Position{}},
	}
	d.poller.throttle, d.groups.door = d.throttlePoller, d
	err := o.Settings.Check()
	if err != nil {
		return nil, err
	}
	d.settings.Store(&o.Settings)
	if d.retained, err = loadRetained(o.FS, o.Dir, o.MaxRetained, o.Logger); err != nil {
		return nil, err
	}
	d.retained.restoreCommands(&d.o)
	if d.store, d.restored, err = mqttstate.Open(mqttstate.Options{Dir: o.Dir, FS: o.FS, Log: o.Log, Logger: o.Logger}); err != nil {
		return nil, err
	}
	for i, f := range o.Feeds {
		if err := f.Check(); err != nil {
			return nil, fmt.Errorf("feed: %w", err)
		}
		d.feedFrom = append(d.feedFrom, d.feedStart(f, d.restored.Feeds))
		o.Commands.Fed(f.Topic, nil) // until it runs, by when the sessions are restored
		d.saveFeed(f, d.feedFrom[i])
	}
	d.addBridges(o.Bridges, d.restored.Feeds)
	d.listener = o.Listener
	if d.listener == nil {
		d.listener, err = o.Sockets.Listen(o.Listen)
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

// Addr is the address that the door listens on.
func (d *Door) Addr() net.Addr { return d.listener.Addr() }

// Close releases a door that will not be run.
func (d *Door) Close() { _ = d.listener.Close() }

// Run serves until ctx ends. Then it stores and acknowledges what has arrived, publishes the wills
// that have no delay, and saves the sessions.
func (d *Door) Run(ctx context.Context) {
	var saving, running sync.WaitGroup
	saves, stopSaving := context.WithCancel(context.WithoutCancel(ctx))
	saving.Go(func() { d.store.Run(saves) })
	for _, p := range d.retained.removeDisallowed() {
		d.drops.add(notRetained, p, "")
	}
	d.restoreSessions(d.restored)
	d.restored = mqttstate.Restored{}
	running.Go(func() { sockets.Serve(ctx, d.listener, d.accept) })
	running.Go(func() { d.retained.saver.Loop(ctx) })
	for i, f := range d.o.Feeds {
		running.Go(func() { d.follow(ctx, f, d.feedFrom[i]) })
	}
	running.Go(func() { d.runBridges(ctx) })
	<-ctx.Done()
	d.connections.beginStop()
	d.sessions.beginStop()
	running.Wait()
	d.connections.running.Wait()
	d.stopSessions()
	d.poller.stop()
	d.storers.stop()
	d.senders.stop()
	stopSaving()
	saving.Wait()
	d.saveRetained()
	d.summarize()
}

// stopSessions frees all sessions. A will that waits for its delay stays in the session store.
func (d *Door) stopSessions() {
	sessions := d.sessions.acquireAll()
	d.unstoredWills.stop()
	for _, s := range sessions {
		d.free(s)
	}
	d.groups.close()
}

// Check says what is wrong with settings, and changes nothing.
func (s Settings) Check() error {
	for _, r := range s.Routes {
		if err := r.Check(); err != nil {
			return fmt.Errorf("topic_map: %w", err)
		}
	}
	return nil
}

// Apply puts checked settings into force, for open connections too.
func (d *Door) Apply(s Settings) {
	d.settings.Store(&s)
	d.addBridges(s.Bridges, nil)
}

// Figures say how the door is doing.
func (d *Door) Figures() ingest.Figures {
	problem := ""
	if err := d.retained.saver.Err(); err != nil {
		problem = "retained MQTT messages are in memory only, until the disk takes them: " + err.Error()
	}
	if err := d.store.Err(); err != nil {
		problem = err.Error()
	}
	dropped := map[string]int64{"refused": d.rejectedMessages.Load()}
	for cause, label := range dropLabels {
		dropped[label] = d.drops.counts[cause].Load()
	}
	return ingest.Figures{
		Sources: int64(d.connections.count()), TurnedAway: d.rejectedConnections.Load(), WaitingBytes: d.queued.bytes.Load(),
		Problem: problem, Dropped: dropped,
	}
}
