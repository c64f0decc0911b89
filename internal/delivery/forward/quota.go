package forward

import "time"

// A request for a pause usually means a quota, which needs no experiment. But a message that never fits the quota gets the
// same response.

// A delayed request has got such a response, and not all its messages are stored yet.
type delayed struct {
	to    int64 // offset after them
	since time.Time
}

// ordinaryQuota reports whether a request for a pause is taken at its word: at first, and while waiting helps other requests.
func (t *Transfer) ordinaryQuota(x *experiment) bool {
	s, to := t.State.search, x.offset+1
	if t.several {
		to = t.requestedTo
	}
	if x.offset >= s.delayed.to {
		s.delayed = delayed{to, time.Now()}
	}
	s.delayed.to = min(s.delayed.to, to)
	if x.offset < s.to && t.several || t.evidence().history(x.refusal.Code).precedent() {
		return false
	}
	return time.Since(s.delayed.since) < quotaStandard.delay || t.core.throttledWithin(maxPause+2*RetryAfter(x.refusal))
}

// throttledWithin reports whether a delayed request has recently been stored in full.
func (c *Core) throttledWithin(d time.Duration) bool {
	at := c.throttled.Load()
	return at != nil && time.Since(*at) < d
}

// needsNoPause reports whether the sign of a quota is known to stand for a bad message, which must not slow all others down.
func (t *Transfer) needsNoPause(e *SuspectError) bool {
	return !e.PauseStated && t.evidence().history(e.Code).precedent()
}
