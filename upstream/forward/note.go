package forward

import (
	"crypto/rand"
	"errors"

	"github.com/sluicemq/sluice/protocol"
)

// A Note is the durable delivery state of one source at one upstream. Positions are queue offsets.
//
// A new field is saved without further code. If it differs between most sources, name it in packed.go to save memory.
// Its zero value must be safe: an older release drops the field.
type Note struct {
	Source  Source `json:"source"`
	Epoch   string `json:"epoch"`
	Renewed bool   `json:"renewed,omitempty"` // the source has had an earlier epoch
	Alias   string `json:"alias,omitempty"`   // former name of the upstream, by which brokers know the source
	First   int64  `json:"first"`             // first offset sent in this epoch
	Sent    int64  `json:"sent"`              // no message from here on has been sent
	// Parent is the source's name in the epoch that has sent the messages just before First, if that is known.
	Parent string `json:"parent,omitempty"`
	// LateTo, unless it is 0, is an earlier Sent. The receiver lacked those messages, but they may still be in the network.
	LateTo int64 `json:"late_to,omitempty"`

	Acked       int64 `json:"acked"`       // offset after the last acknowledged message
	Fingerprint int64 `json:"fingerprint"` // of that message
	// AckedBelow, unless it is 0, exceeds Acked even where a saved note lacks the last acknowledgements; see Ledger.Skip.
	AckedBelow int64 `json:"acked_below,omitempty"`

	// The upstream has lost [LostFrom, LostTo), and the forwarder has not gone back yet.
	LostFrom int64 `json:"lost_from,omitempty"`
	LostTo   int64 `json:"lost_to,omitempty"`
	// LostElsewhere means that the cursor at Site does not show the loss, and would discard them as duplicates.
	LostElsewhere bool `json:"lost_elsewhere,omitempty"`

	// Stream locates the acknowledged messages in a JetStream stream; see Position.
	Stream string `json:"stream,omitempty"`
	// Offsets locates them in Target, if that takes plain sends; it is a Position too. AckedAt is
	// when it last grew, in Unix milliseconds. For Kafka it is a list of positions, which DecodePosition reads as none.
	Offsets string `json:"offsets,omitempty"`
	AckedAt int64  `json:"acked_at,omitempty"`
	// Addr is where the broker of Offsets was last reached.
	Addr string `json:"addr,omitempty"`
	// ShortEnd, unless it is 0, is 1 + an offset of Target from which messages may be lost; see State.NoteShortEnd.
	ShortEnd int64 `json:"short_end,omitempty"`
	// Former locates the messages that went to the previous target, if that took plain sends.
	Former QueuePosition `json:"former,omitzero"`
	// ReplayedTo is the offset after the messages that an operator has asked to send again.
	ReplayedTo int64 `json:"replayed_to,omitempty"`

	Target protocol.MessageQueue `json:"target,omitzero"`  // RocketMQ queue that was sent to last
	Site   Site                  `json:"site,omitzero"`    // Sluice broker that was sent to last
	Landed int64                 `json:"landed,omitempty"` // lower bound of the cursor there
	// Uncommitted means that the last transaction at Site has failed, and may still be open.
	Uncommitted bool `json:"uncommitted,omitempty"`
	// ReturnedAt is the offset at which the source has come back to Site, after it had used another receiver.
	ReturnedAt int64 `json:"returned_at,omitempty"`

	// Keyed means that the source has had a message with an ordering key, so it waits for a Target that is away.
	Keyed bool `json:"keyed,omitempty"`

	// Proven is a checksum of the settings with which a message was last stored, or 0.
	Proven int64 `json:"proven,omitempty"`

	PreviousSite PreviousSite `json:"previous_site,omitzero"`

	// ForkedAt is when a receiver's cursor last showed another history of the queue, in Unix milliseconds.
	ForkedAt int64 `json:"forked_at,omitempty"`

	// Another copy of the spool has delivered [SharedFrom, SharedTo), if the last of them has SharedFingerprint.
	SharedFrom        int64 `json:"shared_from,omitempty"`
	SharedTo          int64 `json:"shared_to,omitempty"`
	SharedFingerprint int64 `json:"shared_fingerprint,omitempty"`
}

// A PreviousSite is the cursor on the Sluice broker that a source left at its last change of route, edge id or user.
type PreviousSite struct {
	Site   Site  `json:"site"`
	Landed int64 `json:"landed"`
	LeftAt int64 `json:"left_at"` // in Unix seconds
}

// A QueuePosition locates acknowledged messages in a queue that takes plain sends. Its fields are as in Note.
type QueuePosition struct {
	Target  protocol.MessageQueue `json:"target"`
	Addr    string                `json:"addr"`
	Offsets string                `json:"offsets"`
	AckedAt int64                 `json:"acked_at"`
}

// A Site identifies a cursor on a Sluice broker. It is zero for any other receiver.
type Site struct {
	Broker string `json:"broker"`
	Addr   string `json:"addr"`
	Store  string `json:"store"`
	Cursor string `json:"cursor"`

	Cluster int64 `json:"cluster,omitempty"` // hash of the name server addresses
	First   int64 `json:"first,omitempty"`   // earlier messages of the source went elsewhere
	Boot    int64 `json:"boot,omitempty"`    // broker process that last confirmed the cursor
}

// ErrGone means that a message is not in the spool and will not be on another attempt.
var ErrGone = errors.New("no such message in the spool")

// NewEpoch returns a random epoch.
func NewEpoch() string { return rand.Text()[:16] }
