package link

import (
	"time"

	"github.com/sluicemq/sluice/internal/sched/clock"
)

// serverTime is where the times go that the upstream tells. Link.mu guards it.
type serverTime struct {
	clock    *clock.Clock // nil if nowhere
	name     string
	ownClock bool // the upstream's time has differed from this host's
}

// ShareTime gives the upstream's time to a clock under a name, until the returned function is called.
func (l *Link) ShareTime(c *clock.Clock, name string) (stop func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	shared := &serverTime{clock: c, name: name}
	l.time = shared
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		shared.clock = nil
		c.Forget(name)
	}
}

// NoteTime takes the time in a response, whose request has taken so long. A server on this host would confirm any
// clock, so it counts only once it has shown one of its own, as the far end of a tunnel may.
func (l *Link) NoteTime(told time.Time, took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.time
	if t == nil || t.clock == nil || !clock.IsSet(told) {
		return
	}
	t.ownClock = t.ownClock || told.Sub(t.clock.Now()).Abs() >= clock.Tolerance+took
	if t.ownClock || !l.hosts.includeThisOne() {
		t.clock.Observe(t.name, told, took)
	}
}
