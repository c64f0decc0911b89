package lanes

import (
	"context"
	"math"
	"time"
)

// forever is a wait without a limit.
const forever = time.Duration(math.MaxInt64)

// A notifier wakes one goroutine. A notification while that is busy ends its next wait.
type notifier chan struct{}

func newNotifier() notifier { return make(notifier, 1) }

func (n notifier) notify() {
	select {
	case n <- struct{}{}:
	default:
	}
}

// wait returns at a notification, after d, or when ctx ends.
func (n notifier) wait(ctx context.Context, d time.Duration) {
	var elapsed <-chan time.Time
	if d != forever {
		timer := time.NewTimer(d)
		defer timer.Stop()
		elapsed = timer.C
	}
	select {
	case <-n:
	case <-elapsed:
	case <-ctx.Done():
	}
}

// sleep returns after d, or when ctx ends.
func sleep(ctx context.Context, d time.Duration) { notifier(nil).wait(ctx, d) }

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
