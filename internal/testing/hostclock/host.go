// Package hostclock simulates the clocks of a host for tests, best under testing/synctest.
package hostclock

import (
	"crypto/rand"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
)

// A Host has a wall clock that can be set. The true time is that of time.Now, so a test sleeps for the time that the host is off.
// The zero value has the true time, and must be booted.
type Host struct {
	ahead        atomic.Int64
	synchronized atomic.Bool
	boot         string
}

// Set steps the wall clock to some time ahead of the true one, and stops the time service.
func (h *Host) Set(ahead time.Duration) {
	h.synchronized.Store(false)
	h.ahead.Store(int64(ahead))
}

// SetTo is Set with a date.
func (h *Host) SetTo(date time.Time) { h.Set(time.Until(date)) }

// Synchronize starts the time service, which sets the true time. Without a step, a Clock notices that within 5 s.
func (h *Host) Synchronize() {
	h.ahead.Store(0)
	h.synchronized.Store(true)
}

// Now returns what the wall clock shows.
func (h *Host) Now() time.Time { return time.Now().Round(0).Add(time.Duration(h.ahead.Load())) }

// Boot begins a new boot, and returns the clock of its first process.
func (h *Host) Boot() *clock.Clock {
	h.boot = rand.Text()
	return h.Restart()
}

// Restart returns the clock of another process in the same boot.
func (h *Host) Restart() *clock.Clock {
	kernel := func() (time.Time, bool) { return h.Now(), h.synchronized.Load() }
	return clock.New(clock.Options{Wall: h.Now, Boot: h.boot, Kernel: kernel})
}
