package transaction

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
)

// Options configure a Coordinator. Zero values of the last part take the defaults.
type Options struct {
	Dir     string // of the table's files, made if need be
	Broker  string // name that producers are told
	Spool   *spool.Spool
	Offsets *offsets.Table
	// Ensure makes a topic with one queue unless it is there.
	Ensure func(topic string) error
	// Producer returns a living producer of a group, another one with each call, or nil when
	// there is none.
	Producer func(group string) Producer
	// Append stores messages in the topics that they name, together or not at all. They are
	// durable once the log is up to end.
	Append func(messages []message.Message) (end int64, err error)
	// MayEnd (may be nil: everybody may) decides whether who made a request may end a
	// transaction in a topic: the request names half messages by their place alone.
	MayEnd func(conn *remoting.Conn, req *protocol.Command, topic []byte) error
	// Deleting (may be nil) keeps topics from being deleted while it is locked.
	Deleting sync.Locker
	// Dropped (may be nil) accounts for a half message that is rolled back because its topic was deleted.
	Dropped func(m *message.Message) error

	Limits
	FS     segment.FS
	Logger *slog.Logger
	Now    func() time.Time
}

// Limits say when and how often producers are asked about a half message. Zero values take
// the defaults.
type Limits struct {
	Timeout       time.Duration // the age of the message at the first question; 6 s
	CheckInterval time.Duration // between two questions; 30 s
	MaxChecks     int           // before the message is given up; 15, at most 127
}

// WithDefaults returns the limits that count.
func (l Limits) WithDefaults() Limits {
	if l.Timeout <= 0 {
		l.Timeout = 6 * time.Second
	}
	if l.CheckInterval <= 0 {
		l.CheckInterval = 30 * time.Second
	}
	if l.MaxChecks <= 0 {
		l.MaxChecks = 15
	}
	l.MaxChecks = min(l.MaxChecks, maxChecks)
	return l
}

// A Producer is a client's connection.
type Producer interface {
	// OneWay sends a request without an answer, or fails at once.
	OneWay(*protocol.Command) error
}

func (o *Options) setDefaults() {
	if o.Deleting == nil {
		o.Deleting = new(sync.Mutex)
	}
	if o.Dropped == nil {
		o.Dropped = func(*message.Message) error { return nil }
	}
	if o.FS == nil {
		o.FS = segment.OS()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
}

// A Coordinator ends transactions, and asks producers about those that they left open.
type Coordinator struct {
	o        Options
	zero     uint32 // the table's time when the monotonic clock showed 0
	limits   atomic.Pointer[Limits]
	table    *table
	wanted   atomic.Int64 // log offset before which open half messages are to be stored anew
	halves   *spool.Queue
	ops      *spool.Queue
	counters counters

	mu       sync.Mutex // held for a round; guards what follows
	next     int64      // offset in the half topic that is taken in next
	progress progress
	checks   checks
	records  spool.Records
	batch    spool.Batch
}

// counters count since Open.
type counters struct {
	committed, rolledBack, refused, asked, givenUp, lost atomic.Int64
}

// Stats are a Coordinator's figures; counts are since Open.
type Stats struct {
	Open       int   // transactions
	Committed  int64 // messages
	RolledBack int64
	Refused    int64 // requests to end one that were answered with an error
	Asked      int64 // questions sent to producers
	GivenUp    int64 // messages that went to TRANS_CHECK_MAX_TIME_TOPIC
	Lost       int64 // messages that left the log, or were damaged, before anybody decided
}

// Stats reads the figures.
func (c *Coordinator) Stats() Stats {
	n := &c.counters
	return Stats{
		Open: c.table.size(), Committed: n.committed.Load(), RolledBack: n.rolledBack.Load(), Refused: n.refused.Load(),
		Asked: n.asked.Load(), GivenUp: n.givenUp.Load(), Lost: n.lost.Load(),
	}
}

// Open finds out which transactions are open. The spool is open, and runs for longer than
// the Coordinator.
func Open(o Options) (*Coordinator, error) {
	o.setDefaults()
	if err := o.FS.MkdirAll(o.Dir); err != nil {
		return nil, fmt.Errorf("make the directory of transactions: %w", err)
	}
	c := &Coordinator{
		o: o, table: newTable(), progress: progress{files: newFiles(&o)}, checks: newChecks(),
		halves: o.Spool.Queue(message.TopicTransactionHalf, 0), ops: o.Spool.Queue(message.TopicTransactionOp, 0),
	}
	c.zero = seconds(o.Spool.Clock().Now()) - c.uptime()
	c.SetLimits(o.Limits)
	if err := c.recover(); err != nil {
		return nil, fmt.Errorf("recover transactions: %w", err)
	}
	o.Spool.HoldBy(c.hold)
	return c, nil
}

// Limits returns what counts now.
func (c *Coordinator) Limits() Limits { return *c.limits.Load() }

// SetLimits changes when and how often producers are asked, from the next question on.
func (c *Coordinator) SetLimits(l Limits) {
	l = l.WithDefaults()
	c.limits.Store(&l)
}

// tick is the time between two rounds.
const tick = time.Second

// Run asks about open transactions, and keeps the table's files, until ctx ends.
func (c *Coordinator) Run(ctx context.Context) error {
	ticker := c.o.Spool.Activity().NewTicker(tick)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.Next():
			c.round(ctx)
		}
	}
}

// round takes in new half messages, asks about those that are due, and notes how far
// everything is.
func (c *Coordinator) round(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.table.settleDurable(c.o.Spool.Durable())
	c.follow()
	if c.o.Spool.Suspended() != nil {
		return // no decision could be stored, so each question would only count towards MaxChecks
	}
	c.save(ctx, c.check(ctx))
	if p := &c.progress; p.waiting != nil || p.failing || c.table.anyOpen() {
		c.o.Spool.Activity().Note()
	}
}

// Settle notes all there is, so that the next start, of this broker or of Apache's, finds
// it. It is called once, when nobody ends transactions any more. Where it fails the log has
// what is missing.
func (c *Coordinator) Settle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.follow()
	if err := errors.Join(c.saveAll(), c.progress.files.close()); err != nil {
		c.o.Logger.Warn("cannot save the table of transactions; the next start reads the log", "err", err)
	}
}
