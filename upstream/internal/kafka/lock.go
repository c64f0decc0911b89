package kafka

import (
	"context"
	"sync/atomic"
)

// A lock is held across network calls, so a batch that is canceled must be able to stop waiting for it.
type lock chan struct{}

func newLock() lock { return make(lock, 1) }

func (l lock) acquire(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l lock) release() { <-l }

// An attempt lets the callers that have waited for one another share a failure, so that they do not each wait for
// the timeout in turn.
type attempt struct {
	lock
	failures atomic.Uint64
	err      error // guarded by lock
}

// do runs f under the lock, unless another call has failed meanwhile.
func (a *attempt) do(ctx context.Context, f func() error) error {
	failures := a.failures.Load()
	if err := a.acquire(ctx); err != nil {
		return err
	}
	defer a.release()
	if a.failures.Load() != failures {
		return a.err
	}
	err := f()
	if err != nil && ctx.Err() == nil {
		a.err = err
		a.failures.Add(1)
	}
	return err
}
