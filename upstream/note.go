package upstream

import (
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A Note is the durable delivery state of one source at one upstream. Positions are queue offsets.
//
// Its fields are fixed. A sidecar saves more about a source, such as whether it has had ordering keys. A Ledger
// with a Keeper learns that again after a restart, and loses no message for lack of it.
type Note struct {
	Source  Source `json:"source"`
	Epoch   string `json:"epoch"`
	Renewed bool   `json:"renewed,omitempty"` // the source has had an earlier epoch
	Alias   string `json:"alias,omitempty"`   // former name of the upstream, by which brokers know the source
	First   int64  `json:"first"`             // first offset sent in this epoch
	Sent    int64  `json:"sent"`              // no message from here on has been sent

	Acked       int64 `json:"acked"`       // offset after the last acknowledged message
	Fingerprint int64 `json:"fingerprint"` // of that message

	// The upstream has lost [LostFrom, LostTo), and the forwarder has not gone back yet.
	LostFrom int64 `json:"lost_from,omitempty"`
	LostTo   int64 `json:"lost_to,omitempty"`
	// LostElsewhere means that PreviousSite has lost them. The cursor at Site would discard them as duplicates.
	LostElsewhere bool `json:"lost_elsewhere,omitempty"`

	// Stream locates the acknowledged messages in a JetStream stream.
	Stream string `json:"stream,omitempty"`
	// Offsets locates them in Target, if that takes plain sends. AckedAt is
	// when it last grew, in Unix milliseconds.
	Offsets string `json:"offsets,omitempty"`
	AckedAt int64  `json:"acked_at,omitempty"`
	// Addr is where the broker of Offsets was last reached.
	Addr string `json:"addr,omitempty"`
	// Former locates the messages that went to the previous target, if that took plain sends.
	Former QueuePosition `json:"former,omitzero"`
	// ReplayedTo is the offset after the messages that an operator has asked to send again.
	ReplayedTo int64 `json:"replayed_to,omitempty"`

	Target protocol.MessageQueue `json:"target,omitzero"` // RocketMQ queue that was sent to last
	Site   Site                  `json:"site"`            // Sluice broker that was sent to last
	Landed int64                 `json:"landed"`          // lower bound of the cursor there

	PreviousSite PreviousSite `json:"previous_site,omitzero"`
}

// A PreviousSite is the cursor on the Sluice broker that a source left at its last route change.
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
var ErrGone = forward.ErrGone

// A Keeper gives a Ledger access to the spool and the disk. It is called concurrently. If it also has
// a method KeepNotes([]Note), the Ledger uses that to save many notes at once.
type Keeper interface {
	// Fingerprint returns cargo.Fingerprint of the message at an offset. Any error but ErrGone is
	// transient.
	Fingerprint(source Source, offset int64) (int64, error)
	// KeepNote and KeepRanges return when their argument is durable or cannot be saved. Forwarding
	// continues in that case, because it is what empties a full disk.
	KeepNote(Note)
	KeepRanges([]Range)
}

// NewEpoch returns a random epoch.
func NewEpoch() string { return forward.NewEpoch() }
