// Package wake has the ways in which background goroutines wait: for a signal, for a time, between attempts, and for
// the next round of housekeeping.
package wake

import (
	"context"
	"math"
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

// Clear discards a pending notification.
func (s Signal) Clear() {
	select {
	case <-s:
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

// Forever is a duration that never ends.
const Forever = time.Duration(math.MaxInt64)

// SleepOr blocks for d, or until it receives from event or ctx ends. It reports whether the event came.
// The event may be a Signal, a channel that gets closed, or nil.
func SleepOr(ctx context.Context, d time.Duration, event <-chan struct{}) (woken bool) {
	var elapsed <-chan time.Time
	if d != Forever {
		t := time.NewTimer(d)
		defer t.Stop()
		elapsed = t.C
	}
	select {
	case <-event:
		return true
	case <-elapsed:
	case <-ctx.Done():
	}
	return false
}
