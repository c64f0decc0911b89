package clock

import (
	"crypto/rand"
	"sync/atomic"
	"time"
)

// A bootClock extends the monotonic clock of this process to that of the boot.
type bootClock struct {
	id        string
	started   time.Time
	origin    time.Duration // the reading at started
	suspended atomic.Int64  // ns, which the monotonic clock leaves out
}

var boot = newBootClock()

func newBootClock() *bootClock {
	id, origin, ok := readBoot()
	if !ok {
		id = rand.Text()[:12]
	}
	b := &bootClock{id: id, started: time.Now(), origin: origin}
	b.noteSuspension()
	return b
}

// noteSuspension follows a jump of the wall clock, which is no step if the host has slept for that long.
func (b *bootClock) noteSuspension() {
	if total := readSuspended(); total-time.Duration(b.suspended.Load()) >= minStep {
		b.suspended.Store(int64(total))
	}
}

// Boot identifies the readings of Uptime that can be compared: on Linux those of this boot, elsewhere those of this process.
func Boot() string { return boot.id }

// Uptime returns the monotonic clock at t, which comes from time.Now. It stands still while the host is suspended.
func Uptime(t time.Time) time.Duration { return boot.origin + t.Sub(boot.started) }

// Redate returns an earlier result of time.Now with the date that the wall clock gives that moment after its steps.
func Redate(t time.Time) time.Time {
	now := time.Now()
	redated := now.Add(t.Sub(now))
	if t.IsZero() || redated.Round(0).Sub(t.Round(0)).Abs() < Tolerance {
		return t
	}
	return redated
}

var earliestDate = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC) // before the first release

// IsSet reports whether t can come from a clock that has been set. One without a battery starts in 1970, 2000 or a similar year.
func IsSet(t time.Time) bool { return !t.Before(earliestDate) }

// AtLeastSet returns t, or the earliest date that a clock that has been set can show, if that is later.
func AtLeastSet(t time.Time) time.Time {
	if t.Before(earliestDate) {
		return earliestDate
	}
	return t
}
