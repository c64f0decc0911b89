// Package wake has the ways in which background goroutines wait: for a signal, for a time, and for the next round of housekeeping.
package wake

import (
	"context"
	"time"
)

// A Signal wakes one goroutine. Notifications that arrive while it is busy merge into one.
type Signal chan struct{}

// NewSignal returns a Signal with no pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the receiver. It never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Wait blocks until the next notification. It returns false if ctx ends first.
func (s Signal) Wait(ctx context.Context) bool {
	select {
	case <-s:
		return true
	case <-ctx.Done():
		return false
	}
}

// Sleep blocks for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// origin is the last full hour before the process started. It has a reading of the monotonic clock.
var origin = func() time.Time {
	now := time.Now()
	return now.Add(-now.Sub(now.Truncate(time.Hour)))
}()

// Tick returns a channel that receives once, at the next multiple of d. Housekeeping waits for it instead of a
// ticker of its own, so that an idle process wakes once for all of it. It is not for requests to other hosts,
// which a whole fleet would then send at once.
func Tick(d time.Duration) <-chan time.Time {
	return time.After(d - (time.Since(origin)%d+d)%d) // the time since origin is negative under testing/synctest
}
