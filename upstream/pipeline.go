package upstream

import (
	"context"
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/duetime"
	"github.com/sluicemq/sluice/protocol/message"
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
var ErrRestart = errors.New("the batch must be sent again")

// sendAndWait implements Sender.Send for a Pipeliner.
func sendAndWait(ctx context.Context, p Pipeliner, b Batch) (accepted int, err error) {
	const maxRestarts = 3 // without progress
	b.Continues = false
	for restarts := 0; len(b.Messages) > 0; restarts++ {
		r := p.Start(ctx, b).Wait()
		accepted, b.Messages = accepted+r.Accepted, b.Messages[r.Accepted:]
		if r.Accepted > 0 {
			restarts = 0
		}
		if !errors.Is(r.Err, ErrRestart) {
			return accepted, r.Err
		}
		if restarts == maxRestarts {
			return accepted, errors.Join(ErrUnavailable, r.Err)
		}
	}
	return accepted, nil
}

// dueTime returns when a delayed message may be delivered. ok is false if it has no valid delay.
func dueTime(m *message.Message) (due time.Time, ok bool) { return duetime.Of(m) }
