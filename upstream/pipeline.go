package upstream

import (
	"context"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A Pipeliner is a Sender that can have several batches of one source in flight.
//
// For each source the caller starts one batch at a time, in order, and calls Wait once for each, in
// the same order and one at a time. Start may run concurrently with Wait. The caller sets
// Batch.Continues unless all earlier Waits of the source have returned. After a batch that is not
// accepted in full it ignores the results of those that continue it, and then starts again from the
// first message that was not accepted.
type Pipeliner interface {
	Sender

	// Start sends a batch and keeps no reference to its messages. It may block: to connect, for
	// back-pressure, or until the result is known. ctx also bounds Wait. The Pipeliner applies its own
	// timeouts, so the caller needs none.
	Start(ctx context.Context, b Batch) Pending
}

// A Pending is a batch in flight.
type Pending interface {
	// Wait blocks until the result of the batch is known.
	Wait() Result
}

// A Result is the outcome of a batch. Accepted and Err mean what they mean for Sender.Send.
type Result struct {
	Accepted int
	// Unconfirmed means that the upstream has the accepted messages but has not flushed or
	// replicated them all.
	Unconfirmed bool
	Err         error
}

// Wait returns r, so that a result that is already known can serve as a Pending.
func (r Result) Wait() Result { return r }

// ErrRestart is wrapped by a Result's error when the upstream is fine, but the caller must start again
// from the first message that was not accepted, without Batch.Continues. No back-off is needed.
var ErrRestart = forward.ErrRestart
