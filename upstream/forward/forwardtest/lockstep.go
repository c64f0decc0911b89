package forwardtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A Lockstep gives a fake forward.Sender its Start. It waits for each response, as a driver does at a server that
// takes one request at a time. The zero value is ready for use.
type Lockstep struct {
	Timeout time.Duration // of a response; default 1 min

	mu     sync.Mutex
	halted map[forward.Source]bool // the last batch was not accepted in full
}

// Start sends a batch with send, which returns the fields of a forward.Result.
func (l *Lockstep) Start(ctx context.Context, b forward.Batch, send func(context.Context, forward.Batch) (accepted int, err error)) forward.Pending {
	if b.Continues && l.isHalted(b.Source) {
		return forward.Result{Err: forward.ErrAfterFailure}
	}
	if b.Sending != nil {
		b.Sending()
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(l.Timeout, time.Minute))
	defer cancel()
	accepted, err := send(ctx, b)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w: %w", forward.ErrUnavailable, forward.ErrUnanswered)
	}
	l.setHalted(b.Source, accepted < len(b.Messages))
	return forward.Result{Accepted: accepted, Err: err}
}

func (l *Lockstep) isHalted(s forward.Source) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.halted[s]
}

func (l *Lockstep) setHalted(s forward.Source, halted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.halted == nil {
		l.halted = map[forward.Source]bool{}
	}
	l.halted[s] = halted
}
