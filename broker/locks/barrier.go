package locks

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

var errNoConfirmation = errors.New("the slaves have not responded in time")

// A sharedBarrier lets many requests wait for one call of a barrier, which may block for long. It runs at
// most two goroutines: one in the barrier, and one for the next call.
type sharedBarrier struct {
	barrier func() error   // nil: nothing to wait for
	calling longlock.Mutex // held during a call

	mu   sync.Mutex
	next *barrierCall // has not begun
}

type barrierCall struct {
	done chan struct{}
	err  error
}

// wait returns the result of a call that began after wait did.
func (b *sharedBarrier) wait(ctx context.Context, timeout time.Duration) error {
	if b.barrier == nil {
		return nil
	}
	call := b.join()
	select {
	case <-call.done:
		return call.err
	case <-time.After(timeout):
		return errNoConfirmation
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (b *sharedBarrier) join() *barrierCall {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.next == nil {
		b.next = &barrierCall{done: make(chan struct{})}
		go b.run(b.next)
	}
	return b.next
}

func (b *sharedBarrier) run(call *barrierCall) {
	b.calling.Lock()
	defer b.calling.Unlock()
	b.mu.Lock()
	b.next = nil
	b.mu.Unlock()
	call.err = b.barrier()
	close(call.done)
}
