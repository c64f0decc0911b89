package fetch

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
)

// Checkpoints is the part of a Downlink for sources whose position can also move without a stored message.
type Checkpoints interface {
	// Checkpoint returns where a source continues: at its checkpoint, or after a message that was stored since.
	// subscribed is false if there is no checkpoint, or if the positions in the log are lost.
	Checkpoint(source string) (at Checkpoint, subscribed bool)
	// InheritedCheckpoint returns where a source was before the edge got another id, and with it another group.
	InheritedCheckpoint(source string) (at Checkpoint, found bool)
	// LoadPosition returns LastStored, or else the position in the file of an earlier release.
	LoadPosition(source string) Position
	// Save is Flush, and also makes the position of a source durable.
	Save(ctx context.Context, source string, at Checkpoint) error
	// StoreIsNew reports whether the store had never had a checkpoint when the downlink was made.
	StoreIsNew() bool
}

// A Checkpoint says where a downlink continues in one queue or stream.
type Checkpoint struct {
	Next     int64 // queue offset or stream sequence
	Epoch    queueepoch.Epoch
	Consumer int64 // creation time of the JetStream consumer, in ns since 1970
	Queues   int32 // of the topic at the queue's broker, when the downlink subscribed
}

// Known reports whether p identifies a message.
func (p Position) Known() bool { return p != Position{} }

// Checkpoint returns the place right after the message.
func (p Position) Checkpoint() Checkpoint {
	if !p.Known() {
		return Checkpoint{}
	}
	return Checkpoint{Next: p.Offset + 1, Epoch: queueepoch.AfterStored(p.Offset, time.Unix(0, p.Stored).UnixMilli())}
}
