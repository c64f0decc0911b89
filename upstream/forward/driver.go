package forward

import (
	"context"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/protocol/message"
)

// A Driver speaks the protocol of one kind of upstream. It neither retries a batch nor saves anything.
type Driver interface {
	// Serve keeps the connections until ctx ends.
	Serve(ctx context.Context) error
	// Open returns the Publisher of one batch. t.State is not locked. ctx bounds all calls of the Publisher
	// and of its requests.
	Open(ctx context.Context, t *Transfer) Publisher
}

// An Announcer is a Driver whose upstream lets the clones of an edge find each other. It greets and listens through
// Core.Clones.
type Announcer interface {
	// Announce passes a token to the other processes of the edge. Calls do not overlap.
	Announce(ctx context.Context, token identity.Token)
}

// A Publisher turns one batch into requests. For each request the Core calls Connect, Prepare and Request.Send,
// with the source's State locked. ms are the messages that remain; no reference to them may outlast Close.
type Publisher interface {
	// Connect finds the receiver. With DedupCursor it calls Transfer.Resume if the State has no ticket.
	Connect(ms []message.Message) (Caps, error)
	// Prepare returns a request for the first of ms, whose outcomes go into slots. Whatever it changes in the
	// State's note is durable before Send if it calls State.SaveBeforeSend.
	Prepare(ms []message.Message, slots []Slot) (Request, error)
	// Close follows the last Send, or the first error.
	Close()
	// Explain classifies the error that ends the batch, as a *RejectedError, *SuspectError, *ClosedError,
	// *BusyError or *StaleError, or by wrapping ErrRestart. Any other error is transient. The State is not locked.
	Explain(err error) error
}

// A Request carries the first messages that remain of a batch.
type Request interface {
	// Send returns how many slots the request covers, which is at least one. After an error no further
	// request follows.
	Send() (n int, err error)
	// Wait returns when each message has its response or will get none. The State is not locked. It is only
	// called for a Pipelined receiver.
	Wait()
	// Settle completes the slots, and records in the locked State where the stored messages are.
	Settle() Response
}

// Caps describe a receiver. They belong to the route, because one cluster can mix kinds of server.
type Caps struct {
	Dedup Dedup
	// Pipelined means that the next request may be sent before this one has its response. Otherwise Send waits for
	// the response, and messages that it leaves without an error go into the next request.
	Pipelined bool
	// Rounds means that a request has as many messages as one round trip can carry, which depends on those. If the
	// caller allows it, the batch ends after the first that succeeds.
	Rounds bool
	// Unlocked means that Send does not use the State, so that earlier batches can settle while it waits.
	Unlocked bool
	// Probes means that a message may be sent ahead of earlier ones. The driver must obey Slot.Remembered.
	Probes bool
	// DryRuns means that the driver tries the message of a Transfer.Probe without storing it, and sets Slot.Partial if it passes.
	DryRuns bool
	// Windowed, if not nil, reports whether the receiver would refuse earlier messages once it has stored this one.
	Windowed func(*message.Message) bool
	// Generation changes whenever earlier responses may no longer hold. Only DedupID uses it.
	Generation uint64
	// Now is a moment before a DedupID receiver can store the next request.
	Now Stamp
}

// A Dedup is how a receiver recognizes a message that is sent again.
type Dedup uint8

// The kinds of de-duplication.
const (
	DedupNone Dedup = iota
	// DedupID remembers ids for a time. Such a receiver may store a message after it has refused an earlier one.
	DedupID
	// DedupCursor keeps a durable cursor for each source, and stores nothing after a failed request.
	DedupCursor
)

// A Response is what a Request says about its messages as a whole.
type Response struct {
	// Err is why the first message that is not stored has failed, if its slot does not say.
	Err error
	// Unconfirmed means that the stored messages are not flushed or not replicated.
	Unconfirmed bool
	// KeyOrder means that messages with different ordering keys may have passed each other.
	KeyOrder bool

	// For DedupID only.
	Recall Recall // after the request
	// Since replaces an unknown Doubt.Since, if the receiver's messages have shown it.
	Since Stamp
	// NoneLater means that no earlier attempt has stored a message that follows the request.
	NoneLater bool
	// The messages in [NewIDsFrom, NewIDsTo) may have been sent with another id before.
	NewIDsFrom, NewIDsTo int64
}

// A Slot tracks one message of a batch, whose content is not kept. The driver sets the first seven fields.
type Slot struct {
	Err      error  // why it is Refused or Unknown
	Sequence uint64 // its position at the receiver, if it is stored there and that has sequences
	Status   Status
	Tracked  bool // Sequence belongs to the stream that is watched for losses
	SharedID bool // its id may also be that of another source's message
	Partial  bool // it is not stored, but the receiver has taken a part of it, or has passed it in a dry run
	Divided  bool // it is Unknown only as a whole: the driver knows which records are stored, and leaves those out

	// Not for DedupCursor. A driver whose receiver can store a message after one that has failed must obey Remembered.
	Remembered bool // the outcome is that of an earlier attempt, so the message must not be sent
	FirstCopy  bool // no earlier attempt has stored it; a driver may find that out
	retried    bool // it or a later message was sent before
	overtaken  bool // by a probe

	Offset      int64
	CopyID      uint64 // of the message
	fingerprint int64
}

// A Status is the outcome of one message.
type Status uint8

// The outcomes.
const (
	Unsent    Status = iota
	Unknown          // sent, without a response that settles it
	Stored           // by this request
	Duplicate        // the receiver had it already
	Refused          // not stored; permanently if Slot.Err is a *RejectedError
)

// Stored reports whether the receiver has the message.
func (s *Slot) Stored() bool { return s.Status == Stored || s.Status == Duplicate }

// inDoubt reports whether the message is to be sent although an earlier attempt may have stored it.
func (s Slot) inDoubt() bool { return !s.FirstCopy && !s.Remembered }

// MayBeSecondCopy reports whether this attempt may have stored a message that an earlier one stored.
func (s Slot) MayBeSecondCopy() bool {
	return s.inDoubt() && (s.Status == Stored || s.Status == Unknown)
}

// Mark gives all slots one status.
func Mark(slots []Slot, status Status) {
	for i := range slots {
		slots[i].Status = status
	}
}
