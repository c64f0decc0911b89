// Package fetch is the contract between a downlink and the driver of its upstream. The driver speaks the protocol.
// The downlink, in sidecar/downlink, stores the messages and keeps their positions and gaps.
package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Fetcher is the part of a driver that receives messages.
type Fetcher interface {
	// Prepare returns a subscription with the defaults of this kind of upstream, or why it is invalid.
	Prepare(Subscription) (Subscription, error)
	// Use replaces the list of the upstream's downlinks, which may be empty. It is first called before the sender runs,
	// and does not block.
	Use([]Downlink)
	// Fetch serves one downlink of that list until ctx ends.
	Fetch(context.Context, Downlink)
	// Reply passes on the reply to a fetched request, and returns nil once the requester has it. A Fetcher that sets
	// no Message.ReplyTo embeds NoReplies.
	Reply(ctx context.Context, s Subscription, to ReturnAddress, reply *message.Message) error
}

// ErrNoReplies is the result of NoReplies.Reply.
var ErrNoReplies = errors.New("this kind of upstream accepts no replies")

// NoReplies implements Fetcher.Reply for a kind of upstream that has no requests.
type NoReplies struct{}

// Reply returns ErrNoReplies.
func (NoReplies) Reply(context.Context, Subscription, ReturnAddress, *message.Message) error {
	return ErrNoReplies
}

// A ReturnAddress says where the reply to a request goes.
type ReturnAddress struct {
	Topic           string // the local one
	Cluster, Broker string // of the upstream
	Client          string // the request's REPLY_TO_CLIENT there
	Correlation     string
	LogOffset       int64 // of the request at Broker
}

// A Subscription says what a downlink fetches. See downlink.Subscription for its fields.
type Subscription struct {
	Name, From, To, Tags, Stream, Group string
	AddPrefix, RemovePrefix             string
	FromEnrollment                      bool
	Upstream                            string

	// KeepsTopics is set by Prepare if local MQTT subscribers get each message under its own MQTT topic. The driver then
	// decides which messages are this edge's own.
	KeepsTopics bool
	// Pattern is set to From by Prepare if each matching topic is stored under its own name. Topics.Add keeps it.
	Pattern string
}

// Validate checks the local topic and the group. The downlink calls it after Prepare.
func (s Subscription) Validate() error {
	if s.Pattern != "" && s.To == s.From {
		s.To = strings.ReplaceAll(s.To, "*", "x")
	}
	if err := cmp.Or(message.ValidateTopic(s.To), message.ValidateGroup(s.Group)); err != nil {
		return err
	}
	if message.IsSystemTopic(s.To) {
		return fmt.Errorf("%s is a topic of the broker's own", s.To)
	}
	return nil
}

// AllTags reports whether Tags selects every message.
func (s Subscription) AllTags() bool { return s.Tags == "" || s.Tags == "*" }

// Whole is the part that stands for all of a downlink. A downlink has the state of its worst part.
const Whole = ""

// ErrConnecting is the state of a part before its first attempt has ended. It is not logged.
var ErrConnecting = errors.New("not connected yet")

// A Downlink is the local end of a subscription. Its methods may be called concurrently.
type Downlink interface {
	Subscription() Subscription
	Logger() *slog.Logger
	// MaxMessage returns the size of the largest body that can be stored.
	MaxMessage() int
	// TimeToLive returns the shortest time to live that applies to a message with these properties. It is 0 for none, and negative if
	// the message has expired whatever its age.
	TimeToLive(properties map[string]string) time.Duration
	// UpstreamDownlinks returns the number of downlinks of the same upstream, including this one.
	UpstreamDownlinks() int

	// Retry calls attempt until ctx ends, and reports each failure as the state of a part. The channel that rerouted
	// (may be nil) returns before an attempt ends the pause after it.
	Retry(ctx context.Context, part string, rerouted func() <-chan struct{}, attempt func(context.Context) error)
	// Online reports that a part works, and how many messages wait for it upstream.
	Online(part string, pending int64)
	// Offline reports why a part does not work.
	Offline(part string, err error)
	// RemovePart drops the state of a part that is no longer read. The downlink's state follows at the next report.
	RemovePart(part string)
	// Backlog returns how many messages wait upstream for all parts, and whether the local topic rejects them.
	Backlog() (pending int64, blocked bool)

	// Store returns nil when each message is stored or counted as skipped. It waits while the local topic is full.
	Store(ctx context.Context, part string, messages []Message, now Clock) error
	// Flush makes the stored messages and the reported gaps durable. It must precede every acknowledgement.
	Flush(ctx context.Context) error
	// LastStored returns the position of the last stored message of a source, which may not be flushed yet.
	LastStored(source string) Position
	// ReportGap must precede the move that passes a gap. messages is 0 if their number is unknown.
	ReportGap(cause Cause, messages int64)
	// ReportRepeats must precede the storing of messages that local consumers may have had before.
	ReportRepeats(cause Cause, messages int64)
	// CountLooped counts messages that the driver has recognized as this edge's own.
	CountLooped(messages int64)

	Checkpoints
	// NewTopics returns an empty set for the topics that match Subscription.Pattern.
	NewTopics() Topics
	// TrackCommands returns the states of the commands from a source that continues at next, or nil if the sidecar
	// tracks none.
	TrackCommands(source string, next int64) Commands
}

// A Retainer is a Downlink that reaches the retained messages of the MQTT input.
type Retainer interface {
	// Retain makes a message the local retained value of its MQTT topic, without storing or delivering it. logOffset
	// stands for its place in the log.
	Retain(m Message, logOffset int64)
	// RetainedSince reports whether the site itself has set or cleared the retained value of a local MQTT topic, with a
	// message at or after a log offset.
	RetainedSince(name string, logOffset int64) bool
}

// Topics has a Downlink for each upstream topic that matches a pattern. One goroutine uses it.
type Topics interface {
	// Add returns the Downlink of a topic. It shares the pattern's counts.
	Add(topic string) Downlink
	Remove(topic string)
	// SumUp gives the pattern's downlink the backlog of all topics, and the state of one that fails.
	SumUp()
}

// Commands records what becomes of the commands from one queue.
type Commands interface {
	// Stamp returns the PropertyCommand of the only command for this edge in [from, to), which is the last message there.
	Stamp(from, to int64) string
	// Moved records and saves that the position has changed without a read.
	Moved(from, to int64)
	// Changed is notified when a command gets a final state.
	Changed() <-chan struct{}
	// ReportAt returns the report for the durable position next. stored is outcome.Report.Stored.
	ReportAt(next, stored int64) outcome.Report
}

// Properties that drivers set.
const (
	PropertyCommand = "SLUICE_COMMAND" // see Commands.Stamp
	PropertySubject = "SLUICE_SUBJECT" // the subject that the message had in NATS
)

// A Message is what a driver has fetched.
type Message struct {
	Body          []byte
	Flag          int32
	SysFlag       message.SysFlag // says how Body is compressed
	BornTimestamp int64           // ms since 1970; 0: now
	Properties    map[string]string
	// ID and OrderingKey are for a message whose properties have none.
	ID, OrderingKey string
	QueueKey        string        // selects the local queue instead of any ordering key
	ReplyTo         ReturnAddress // zero unless it is a request
	Local           bool          // it may have been here before, so it is never forwarded

	Place  string    // where an operator finds it upstream
	Stored time.Time // there, by the upstream's clock
	// Position, unless it is zero, is stored with the message as that of the queue or stream named Source.
	Source   string
	Position Position
}

// A Position identifies an upstream message. The store time tells it apart from a later message
// that took the same offset after the upstream lost data. The zero value means no message.
type Position struct {
	Offset int64
	Stored int64 // in nanoseconds since 1970
}

// A Clock is an upstream's. It goes on by the monotonic clock from one reading, so this host's time of day decides nothing.
type Clock struct{ Said, At time.Time }

// Since returns the age of a time of the upstream, or 0 for one in its future.
func (c Clock) Since(t time.Time) time.Duration { return max(c.Said.Add(time.Since(c.At)).Sub(t), 0) }

// A Cause says why a downlink lacks messages. It is also the cause of the gap record.
type Cause string

// The causes. They are stored.
const (
	Deleted  Cause = "source-deleted" // the upstream deleted them before they were fetched
	Lost     Cause = "source-lost"    // the upstream has lost the end of its queue or stream
	Moved    Cause = "group-moved"    // the group is past them, and the broker cannot say whether by a reset
	Replaced Cause = "store-replaced" // the group has fetched them into another store, which may not have forwarded them

	SessionLost Cause = "session-lost" // the server has dropped the session in which it queued them
	Overflow    Cause = "not-stored"   // they could not wait, because the server does not send them again
	TooLarge    Cause = "too-large"    // they exceed what can be stored
)

// The causes of repeats. They are stored too.
const (
	Redelivered Cause = "redelivered" // the server lacked their acknowledgements
	Echoed      Cause = "echoed"      // they may be messages that this edge has published
	Returned    Cause = "returned"    // their properties name this edge
	Replayed    Cause = "replayed"    // they are retained, and the session may have had them
)
