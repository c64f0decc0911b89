package forward

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// A Sender delivers batches to one upstream. A driver is one, through its Core.
//
// For each source the caller starts one batch at a time, in order, and calls Wait once for each, in the same
// order and one at a time. Start may run concurrently with Wait. The caller sets Batch.Continues unless all
// earlier Waits of the source have returned. After a batch that is not accepted in full it ignores the results
// of those that continue it, and then starts again from the first message that was not accepted.
type Sender interface {
	// Run keeps the connections until ctx ends.
	Run(ctx context.Context) error
	// Start sends a batch and keeps no reference to its messages. It may block: to connect, for back-pressure,
	// or until the result is known. ctx also bounds Wait. The Sender applies its own timeouts.
	Start(ctx context.Context, b Batch) Pending
	// Reset applies a remedy and does not wait. Batches in flight may fail.
	Reset(Remedy)
	Stats() Stats
	Features() Features
}

// Features are what a Sender offers besides batches. Each field may be zero.
type Features struct {
	// Destination is equal for upstreams that lead to the same place. It contains no credentials.
	Destination string
	// Sharing is nil unless upstreams of the kind can share their cursors.
	Sharing *Sharing
	// BatchLimit returns how many messages of a source one round trip carries, or 0 for any number. A larger batch
	// takes several, which a Window would mistake for a full link.
	BatchLimit func() int
	// LargeApart means that a batch with Batch.Apart holds up no other, because it gets a connection of its own.
	LargeApart bool
	// BodyBytes estimates what the body of a message takes on the wire, if that may differ from its length. It does not
	// wait for the network.
	BodyBytes func(*message.Message, Compression) int
	// CursorSuffices reports whether acknowledgements leave nothing in the Ledger that must be saved before the spool's
	// cursor passes them, such as their positions at the upstream. It does not block.
	CursorSuffices func() bool
	// UseLedger gives the Sender its identity and its delivery state, before any other call.
	UseLedger func(*Ledger)
	// Replays means that the upstream is an HTTP server other than a sidecar, and so the end of a relayed request's way.
	Replays bool
	// MQTT means that the upstream is an MQTT server. It gets no message whose Message Expiry Interval is over, and its
	// subscribers expect a client's messages in order across MQTT topics.
	MQTT bool
	// UseSecret replaces the password or token for later logins. It does not block, and no batch in flight fails.
	UseSecret func(secret string)
	// Link carries all connections to the upstream, those of downlinks too.
	Link *link.Link
	// Downlinks receives messages from the upstream. It is nil for a kind that has no downlinks.
	Downlinks fetch.Fetcher

	// Probe asks the upstream whether it accepts the Sender's credentials.
	Probe func(ctx context.Context) error
	// Verify returns nil if the upstream is known to work. It may answer from memory. Calls must not overlap with
	// each other or with reports.
	Verify func(ctx context.Context, topic string) error
	// VerifyOnlyConnects says that Verify succeeds without a response, because the server would store any request.
	VerifyOnlyConnects bool
	// VerifySluice returns nil if a topic goes to Sluice hosts with cursors, and ErrNoCursor if it does not. It answers
	// from the Ledger if it can. It is nil for a kind whose servers never are Sluice hosts.
	VerifySluice func(ctx context.Context, topic string) error
	// AskTime lets the upstream tell its time to the Link. It is nil unless a server of the kind can do so without
	// getting a message. It fails only where a batch for the topic would fail too.
	AskTime func(ctx context.Context, topic string) error
	// Confirm is for a server that can lose messages without breaking a connection. It fails unless that still has
	// the acknowledged ones, or their sources have gone back to send them again.
	Confirm func(ctx context.Context) error
	// Queues returns the number of writable queues of a topic, or 0 if the upstream does not know the topic.
	Queues func(ctx context.Context, topic string) (int, error)
	// CanDelay reports whether the upstream holds delayed messages until they are due.
	CanDelay func() bool
	// Rerouted returns a channel that is closed at the receiver's next fail-over, which ends the sends to the old one.
	Rerouted func() <-chan struct{}
	// Tally calls found with each run of a source's messages in [from, to) that an upstream topic holds. trimmed
	// means that it has deleted old messages. The error wraps ErrNoCursor where a receiver cannot tell.
	Tally func(ctx context.Context, n Note, topic string, from, to int64, found func(protocol.LandedRun) error) (trimmed bool, err error)
	// CheckReplay fails if the receiver of a topic is known to forward replayed messages to a table as if they were new.
	CheckReplay func(ctx context.Context, topic string) error
	// Rows is nil unless the upstream is a table, which stores a replayed message only if it lacks that. It returns the
	// count of each message of a batch, and may run beside Start.
	Rows func(ctx context.Context, b Batch) ([]RowCount, error)

	// Problems returns what the status must say beyond the results of batches. It does not wait for the network.
	Problems func(upstream string) health.List

	// Rate returns the bytes per second that the upstream last said it allows, or 0 for no limit.
	Rate func() int64
	// PacedBacklog means that the upstream acknowledges messages that it then drops for a slow subscriber. Unless a
	// rate is set, it gets backlogs at BacklogRate.
	PacedBacklog bool
	// Throttled returns the end of the last delay by which the upstream enforces a quota without refusing anything.
	Throttled func() time.Time
	// Reports takes the edge reports.
	Reports fleet.Sender
	// UseAgent lets the upstream manage the edge. It is called before Run, and only for the core that has enrolled it.
	UseAgent func(fleet.Agent)
	// Enrolled reports whether UseAgent has been called.
	Enrolled bool
	// Denial returns the error with which that core denies the edge a topic, or nil if it does not or cannot be asked.
	Denial func(ctx context.Context, topic string) error
	// RelayReplies passes replies to forwarded requests on to the local clients that find returns.
	RelayReplies func(find func(clientID string) (Requester, bool))
	// ExpectReplies reserves a place for a local client that is about to store a request, or returns why its
	// replies cannot be relayed. It does not wait for the network.
	ExpectReplies func(clientID string) error
}

// BacklogRate is the messages per second by which a paced backlog shrinks. It leaves a subscriber that takes 500
// room for live traffic.
// By default mosquitto queues 1,000 messages for a subscriber (max_queued_messages), and drops further ones without telling the sender.
const BacklogRate = 300

// QueuesOf is Queues, or 0 for an upstream without queues.
func (f *Features) QueuesOf(ctx context.Context, topic string) (int, error) {
	if f.Queues == nil {
		return 0, nil
	}
	return f.Queues(ctx, topic)
}

// A Requester is the connection of a local client that waits for replies.
type Requester interface {
	Call(context.Context, *protocol.Command) (*protocol.Command, error)
}

// A Remedy is a recovery step for an upstream that keeps failing.
type Remedy int

// The remedies, the milder one first.
const (
	Reconnect Remedy = iota // drop all connections
	Resolve                 // and forget where the servers are
)

// Stats counts the messages of a Sender since it was made.
type Stats struct {
	Stored     uint64  `json:"stored"`           // acknowledged, duplicates included
	Resent     uint64  `json:"resent"`           // sent again after an unknown outcome
	Duplicates uint64  `json:"duplicates"`       // that the upstream already had
	Rejected   uint64  `json:"rejected"`         // permanently
	WireBytes  uint64  `json:"wire_bytes"`       // of requests, after compression, without TCP and TLS
	Uncertain  uint64  `json:"uncertain"`        // that the upstream may hold twice, at most; since the process started
	Ranges     []Range `json:"ranges,omitempty"` // the newest ones, oldest first
}
