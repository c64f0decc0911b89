// Package upstream forwards messages to where a sidecar's lanes lead: a RocketMQ
// cluster, NATS JetStream, Kafka, PostgreSQL, or an MQTT or HTTP server.
//
// A Sender delivers at least once and in order. Whatever it cannot prove to be
// stored it reports as not accepted, and the caller sends it again, later, with
// the same unique key, by which readers recognise doubles. Which failures pass
// and which are for good is the sender's knowledge: for good is a RejectedError,
// everything else passes. Where the receiver helps, messages are stored once; what
// may be there twice is reported as a Range. docs/guarantees.md has the whole story.
//
// The senders and the Ledger of this package are wrappers. internal/delivery/forward has the delivery logic, and
// upstream/internal a driver for each protocol.
package upstream

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A Source is a row of messages that is delivered in order. Its sequence numbers are
// the messages' queue offsets: they rise, and may have holes. A message belongs to one
// track for ever, also across crashes. What was passed over in a track cannot be sent in
// it later, for it would be taken for a double.
type Source struct {
	Topic string `json:"topic"` // local name
	Queue int    `json:"queue"`
	Track int    `json:"track"` // 0: the queue in order; 1: live data that overtakes it
	// For is the upstream that the receiver stands in for, if it does. Each lane passes over
	// other messages, so no two may share a source, not even one after the other.
	For string `json:"for,omitempty"`
}

// Key tells the sources of one upstream apart.
func (s Source) Key() string { return forward.Source(s).Key() }

// Spooled says whether the sequence numbers are offsets in the spool. Tracks from 2 on number
// their messages themselves, as replays of dead letters do.
func (s Source) Spooled() bool { return forward.Source(s).Spooled() }

// PropertyEdge is the property, and in NATS the header, that names the edge which forwarded a message.
const PropertyEdge = cargo.PropertyEdge

// A Compression is how messages are to be packed, where the receiver takes it.
type Compression string

// The compressions. Any other value, as "none", is Uncompressed.
const (
	Uncompressed Compression = ""
	LZ4          Compression = cargo.LZ4
	Zstd         Compression = cargo.Zstd
	// Auto is Zstd to a Sluice broker, whose consumers see no difference, and Uncompressed elsewhere.
	Auto Compression = "auto"
)

// A Batch is the next messages of a source.
type Batch struct {
	Source      Source
	Topic       string // name upstream; empty: that of the source
	Compression Compression
	// Messages are as message.Decode made them, but for properties, flag and body, which
	// may be transformed. Offsets, times and BodyCRC tell which message it is.
	Messages []message.Message
	// OrderingKey names the property whose value groups the messages that must stay in order. Empty
	// means that the whole source must.
	OrderingKey string
	// Continues tells a Pipeliner that the previous batch of the source may still be in flight.
	Continues bool
}

// A Remedy is what Reset does.
type Remedy int

// The remedies, the milder one first.
const (
	Reconnect Remedy = iota // drop all connections
	Resolve                 // and forget what was learned of where the servers are
)

// A Sender delivers the messages of local queues, each source in order. Send may
// be called for different sources at once, never twice at once for one source.
type Sender interface {
	// Send delivers a batch and returns how many messages of
	// its beginning are stored upstream. With accepted < len(b.Messages) err says why
	// the message at index accepted is not known to be stored; a *RejectedError
	// means that it never will be. Messages after that index may be stored as
	// well: the caller sends them again, in order. It neither changes nor keeps
	// the messages.
	Send(ctx context.Context, b Batch) (accepted int, err error)

	// Reset applies a remedy and does not wait. Sends under way may fail.
	Reset(Remedy)

	// Queues is the number of queues that the topic has upstream for writing;
	// 0 when the upstream has no such notion or does not know the topic.
	Queues(ctx context.Context, topic string) (int, error)

	// Run keeps the connections until ctx ends. Send and Queues fail with
	// ErrUnavailable while it does not run.
	Run(ctx context.Context) error

	// Stats counts what was sent since the sender was made.
	Stats() Stats
}

// A Rerouter is a Sender that learns by itself when its receiver has failed over. It then ends the sends to
// the old receiver, and the caller should send again without a back-off.
type Rerouter interface {
	// Rerouted returns a channel that is closed at the next fail-over.
	Rerouted() <-chan struct{}
}

// Stats counts the messages of a sender since it was made.
type Stats struct {
	Stored     uint64 `json:"stored"`     // acknowledged as stored, doubles among them
	Resent     uint64 `json:"resent"`     // sent again because the first outcome was unknown
	Duplicates uint64 `json:"duplicates"` // recognised as doubles by the upstream itself
	Rejected   uint64 `json:"rejected"`   // refused for good
	WireBytes  uint64 `json:"wire_bytes"` // of requests given to the network, after compression, without TCP and TLS
	Uncertain  uint64 `json:"uncertain"`  // that the upstream may hold twice, at most; since the process started

	// Ranges are the newest stretches that are not known to be upstream exactly once,
	// oldest first. Their number is bounded.
	Ranges []Range `json:"ranges,omitempty"`
}

// A Range is a stretch of a source that is not known to be upstream exactly once.
type Range struct {
	Source Source    `json:"source"`
	From   int64     `json:"from"` // first queue offset
	To     int64     `json:"to"`   // behind the last one
	Cause  Cause     `json:"cause"`
	At     time.Time `json:"at"` // when it was noticed
	// Unresolved marks a possible loss that was neither repaired by sending again nor dismissed.
	Unresolved bool `json:"unresolved,omitempty"`
	// Unreceived is only for CauseNoSubscriber.
	Unreceived Unreceived `json:"unreceived,omitzero"`
}

// Messages returns how many the range has. For a loss on a track that numbers its messages itself, such as that of
// replayed dead letters, it returns the lower bound 1.
func (r Range) Messages() int64 { return new(r.core()).Messages() }

// Unreceived describes the messages of a Range that the upstream has dropped for lack of a subscriber.
type Unreceived struct {
	Messages int64  `json:"messages"`
	Topic    string `json:"topic"`  // of the first one, at the upstream
	Stored   int64  `json:"stored"` // when the spool stored the oldest, in Unix milliseconds
}

// A Cause says what is in doubt about a Range.
type Cause string

// The causes. With all but the last four, messages may be upstream twice.
const (
	CauseUnanswered   Cause = "unanswered"    // sent again after an unknown outcome
	CauseRestart      Cause = "restart"       // may have been sent before the sidecar started
	CauseWindow       Cause = "window"        // sent again after JetStream's duplicate window
	CauseRerouted     Cause = "rerouted"      // the broker that may have them could not be asked
	CauseNewEpoch     Cause = "new-epoch"     // the spool is not the one that the broker knew
	CauseFailover     Cause = "failover"      // sent to another upstream after this one may have stored them
	CauseReplay       Cause = "replay"        // sent again by an operator, or with lost messages among them
	CauseSkipped      Cause = "skipped"       // made a dead letter by an operator after an unknown outcome
	CauseUpstreamLost Cause = "upstream-lost" // acknowledged, and the broker no longer knows of it
	CauseNotDurable   Cause = "not-durable"   // stored, but not flushed or not replicated
	CauseNoSubscriber Cause = "no-subscriber" // acknowledged, and dropped because nobody subscribes
	CauseReordered    Cause = "reordered"     // stored out of order
)

// ErrUnanswered is wrapped, beside ErrUnavailable, when something was sent and no
// acknowledgement came in time. The sender has dropped that connection.
var ErrUnanswered = forward.ErrUnanswered

// A BusyError is a passing refusal with the server's word on when to come again.
type BusyError struct {
	After time.Duration
	Err   error
}

func (e *BusyError) Error() string { return e.Err.Error() }
func (e *BusyError) Unwrap() error { return e.Err }

// RetryAfter is how long the server has asked to be left alone; 0 when it has not.
func RetryAfter(err error) time.Duration {
	if busy := (*BusyError)(nil); errors.As(err, &busy) {
		return busy.After
	}
	return 0
}

// ErrUnavailable is wrapped by errors that pass when the upstream comes back:
// no connection, a time-out, a busy or restarting server.
var ErrUnavailable = forward.ErrUnavailable

// A RejectedError says that the upstream refuses a message for good: sending it
// again would fail again.
type RejectedError struct {
	Reason string
	// NotBefore, if set, is the due time of a delayed message that the upstream cannot hold. It accepts
	// the message from then on.
	NotBefore time.Time
}

func (e *RejectedError) Error() string {
	return (&forward.RejectedError{Reason: e.Reason}).Error()
}
