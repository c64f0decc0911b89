package longlock

import (
	"context"
	"sync/atomic"
)

// An Attempt lets the callers that have waited for one another share a failure, so that they do not each wait for
// a timeout in turn.
type Attempt struct {
	Mutex
	failures atomic.Uint64
	err      error // guarded by Mutex
}

// Do runs f under the mutex, unless another call has failed meanwhile. A failure after the end of ctx is not shared.
func (a *Attempt) Do(ctx context.Context, f func() error) error {
	failures := a.failures.Load()
	if err := a.LockContext(ctx); err != nil {
		return err
	}
	defer a.Unlock()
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
