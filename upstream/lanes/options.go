package lanes

import (
	"context"
	"iter"
	"log/slog"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

// Options configure a Set. Sidecar is nil in a broker, and Broker in a sidecar.
type Options struct {
	Settings
	Dir    string     // for the lanes' own files; made when the first is written
	FS     segment.FS // nil: the operating system's
	Logger *slog.Logger
	// DelayLevels apply to records that still have a delay level; nil means RocketMQ's.
	DelayLevels message.DelayLevels
	// Handover says that a successor waits for the stop, which then does not wait for an upstream that is down.
	Handover bool

	Streams Streams
	Letters Letters
	Edge    Edge
	Host    Host
	Sidecar Sidecar
	Broker  *Broker
}

// Streams is what lanes need of streams.Table, where the methods are described.
type Streams interface {
	Policy(topic string) *streams.Policy
	Floor(q *spool.Queue) int64
	Passed(q *spool.Queue)
	Acknowledged(upstream string, q *spool.Queue, from, to int64)
	Backlog(q *spool.Queue, from int64) (messages, bytes int64, oldest time.Duration)
	Age(logOffset int64) clock.Age

	Lost(ctx context.Context, gap streams.Gap) error
	GaveUp(upstream string, m *message.Message) bool
	Dropped() (messages int64, newest time.Time)

	// These hold back messages that may have expired, and bring back those that a wrong clock has expired.
	Undecided(q *spool.Queue, from int64) bool
	Revivals() <-chan struct{}
	Revived(q *spool.Queue) []streams.Suspension
	SettleRevived(q *spool.Queue, done streams.Suspension, arrived int64)
}

// Letters is what lanes need of deadletters.Store, where the methods are described.
type Letters interface {
	Park(ctx context.Context, upstream string, m *message.Message, key []byte, r *forward.RejectedError) error
	Defer(ctx context.Context, upstream string, m *message.Message, until time.Time) error
	SetAside(ctx context.Context, upstream string, ms []message.Message) error
	HasLeftoverSpace() bool
	Concerns(upstream, topic string) bool
	Hold(ctx context.Context, upstream string, m *message.Message, key []byte) (held bool, err error)
	List(c deadletters.Selection) ([]deadletters.Letter, error)
	Blocked(upstream, topic string) (keys int)
	Transfer(from, to string) error
	Discard(ctx context.Context, upstream string) error
}

// Edge is what lanes need of edge.Edge, where the methods are described.
type Edge interface {
	Ledger(upstream string) *forward.Ledger
	CopyAt(logOffset int64) uint64
}

// A Host is the role around a Set.
type Host interface {
	// Accepted counts the messages taken from producers so far.
	Accepted() int64
	// HasTopic is false for a topic that has been deleted, whose lanes the status leaves out.
	HasTopic(topic string) bool
	// Delayed returns, by topic, the number of messages that are not due yet.
	Delayed() map[string]int64
	// Report describes the whole role, for edge reports and Drain.
	Report() Report
}

// A Report has the problems and losses of a Host. The caller may change its list.
type Report struct {
	Problems    health.List
	Undelivered undelivered.Summary
	Gaps        int64 // records
	DeadLetters int64
}

// A Sidecar is what a sidecar's inputs and downlinks mean for forwarding.
type Sidecar interface {
	// Expired reports whether a message is a command whose own time to live is over.
	Expired(m *message.Message) bool
	// Withholds is Expired for a message that is about to be sent. Such a command counts as filtered.
	Withholds(m *message.Message) bool
	// Barrier returns the offset from which a queue must not be forwarded yet, or math.MaxInt64. It is
	// called for each batch, and again shortly while it holds messages back.
	Barrier(upstream string, q *spool.Queue) int64
	// Independent reports whether a queue has one series of relayed requests, or those of one edge. It takes no lock.
	Independent(q *spool.Queue) bool
	// Retained returns the retained values of the site's own MQTT clients, or nil without an MQTT input.
	Retained() iter.Seq[*message.Message]
	// Fetches reports whether a downlink gets responses from an upstream.
	Fetches(upstream string) bool
	// TakesCommands reports whether a downlink fetches an upstream's commands.
	TakesCommands(upstream string) bool
}

type noSidecar struct{}

func (noSidecar) Expired(*message.Message) bool        { return false }
func (noSidecar) Withholds(*message.Message) bool      { return false }
func (noSidecar) Barrier(string, *spool.Queue) int64   { return math.MaxInt64 }
func (noSidecar) Independent(*spool.Queue) bool        { return false }
func (noSidecar) Retained() iter.Seq[*message.Message] { return nil }
func (noSidecar) Fetches(string) bool                  { return false }
func (noSidecar) TakesCommands(string) bool            { return false }

// A Broker forwards from its own store. It sends no edge reports, and its retention can delete unsent messages; see
// RecordDeletions.
type Broker struct {
	ID string // by which upstreams know it
	// WaitingEdges returns the connected edges that it has made keep messages for an upstream's routes.
	WaitingEdges func(upstream string) []string
	// Period returns times between which the messages in [from, to) of a queue were stored, once it has deleted them.
	// Both are zero if that is unknown.
	Period func(q *spool.Queue, from, to int64) (first, last time.Time)
}
