package forward

import (
	"sync/atomic"
	"time"
)

// A series divides the trials with an idle time among messages that are tried side by side. Those trials test the link, and
// hold up the connection, so a full set for each message would multiply the wait by the number of queues.
type series struct {
	size             int // of the message that began it
	reaction         time.Duration
	began            time.Time
	assigned, passed atomic.Int32
}

// idleTrials follow the one that measures the reaction.
const idleTrials = closingTrials - 1

// fits reports whether the closes at a message may have the same cause.
func (s *series) fits(r *trials) bool {
	return r.size <= 2*s.size && s.size <= 2*r.size && r.reaction <= 2*s.reaction && s.reaction <= 2*r.reaction
}

// shareTrials follows a trial that has passed, and reports whether that has completed the series. Otherwise the message gets the
// next idle time of the series, if one is left. A message that has failed a series before must pass all trials by itself.
func (c *Core) shareTrials(r *trials) (complete bool) {
	s := c.series.Load()
	if s != nil && r.series == s && s.passed.Add(1) == idleTrials {
		return true
	}
	r.series = nil
	if r.extra > 0 {
		return false
	}
	if s == nil || time.Since(s.began) >= evidenceAge {
		s = &series{size: r.size, reaction: r.reaction, began: time.Now()}
		c.series.Store(s)
	}
	if !s.fits(r) {
		return false
	}
	if n := s.assigned.Add(1); n <= idleTrials {
		r.series, r.idle = s, max(r.idle, r.idleTime(int(n)))
	}
	return false
}
