package lanes

import (
	"errors"
	"math"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

const (
	// A pace doubles in paceDoubling, slowly at first and then ever faster. It ends after paceLife.
	paceDoubling, paceLife = 15 * time.Second, 40 * time.Second
	// pacedBatches is the number of batches per second for an upstream that counts single messages.
	pacedBatches = 32
	// firstPace is the lowest rate until one has been measured.
	firstPace = 64 << 10

	whyPaced  = "the upstream limits the rate"
	whyPaused = "the upstream has asked for a pause"
)

// A pace keeps to a quota that the upstream does not state. The quota is used up at each request for a pause, so
// what the upstream accepts between two of them is its rate. After the pause, sending continues at that rate, which
// then grows to find out whether the quota still holds. Sizes are bytes of spool records. The zero value is no limit.
type pace struct {
	bucket
	slowedAt, resumeAt time.Time
	base, batch        float64 // the rate and the size of a batch at resumeAt
	accepted           int64   // since slowedAt
	quota              bool    // it was measured between two requests for a pause, and no fault has caused the second
}

func (p *pace) reason() string {
	if p.quota {
		return whyPaced
	}
	return whyPaused
}

func (p *pace) active(now time.Time) bool { return now.Sub(p.resumeAt) < paceLife }

// allow returns how much of size the next batch may have, and when to ask again if it cannot go yet.
func (p *pace) allow(now time.Time, size int64) (int64, time.Duration) {
	if !p.active(now) {
		return size, 0
	}
	growth := math.Exp2(math.Pow(max(now.Sub(p.resumeAt), 0).Seconds()/paceDoubling.Seconds(), 3))
	wait := min(p.wait(now), time.Second)
	p.rate, p.tokens = p.base*growth, min(p.tokens, 0) // a pause earns no burst
	return min(size, int64(p.batch*growth)+1), wait
}

// endOfPause adds jitter, which keeps sidecars that got the same hint from returning together.
func (s *scheduler) endOfPause(pause time.Duration) time.Time {
	return time.Now().Add(min(pause, maxRetryAfter) + min(s.settings.Load().Backoff.Delay(0), pause/4))
}

// slowLocked sets the pace after the upstream has asked for a pause. accepted is the part of p.bytes that it took.
func (s *scheduler) slowLocked(t *transmission, accepted int64, pause time.Duration) {
	old, now := &s.pace, time.Now()
	s.quietUntil = later(s.quietUntil, s.endOfPause(pause))
	// A single request for a pause says nothing about the rate.
	rate, batch := max(float64(s.window.Bytes())*t.compression, firstPace), float64(s.settings.Load().Limit.Bytes)
	switch {
	case !t.since.After(old.slowedAt): // it was in flight already
		return
	case s.pauses != nil: // even after a pause, so the batch may be more than the upstream ever takes at once
		old.batch = min(old.batch, max(min(old.batch, float64(t.granted))/2, 1<<10))
		return
	case t.entry.pauses.spans(paceDoubling): // others get through, so the quota is only that of its topic
		return
	case old.active(t.since): // if the rate has grown much, its average is too low
		rate = max(float64(old.accepted)/now.Sub(old.slowedAt).Seconds(), min(old.rate-old.base, rate)/2, 1)
		batch = float64(t.granted)
	}
	switch accepted {
	case 0: // the quota may count requests, so batches keep their size, and one goes in the time of each pause
		rate = max(rate, batch/s.quietUntil.Sub(now).Seconds())
	case t.bytes: // the upstream only delays, so small batches would just add overhead
		batch = 2 * rate
	default:
		batch = rate / pacedBatches
		if t.waitedForResult() { // only one batch goes in each round trip
			batch = max(batch, rate*t.sendTime.Seconds())
		}
	}
	s.pace = pace{bucket: bucket{rate: rate, at: now}, slowedAt: now, resumeAt: s.quietUntil, base: rate, batch: batch, quota: old.active(t.since)}
}

// paceLocked gives the result of a batch to the pace, which counts only what the upstream has accepted.
func (s *scheduler) paceLocked(t *transmission, r forward.Result) {
	accepted, pause := t.bytes*int64(r.Accepted)/int64(max(t.messages, 1)), max(forward.RetryAfter(r.Err), r.RetryAfter)
	s.pace.accepted += accepted
	s.pace.take(time.Now(), accepted-t.bytes)
	if t.sender.Throttled != nil && t.sender.Throttled().After(t.since) {
		pause = forward.BusyPause
	}
	if pause > 0 && t.window != nil { // the quota may be that of one series; see independent.go
		t.entry.quietUntil = s.endOfPause(pause)
	} else if pause > 0 && t.ctx.Err() == nil && t.reroutes == s.reroutes {
		s.slowLocked(t, accepted, pause)
		if r.Blocked != nil { // a message that fails however long it waits says nothing about the rate
			s.pace = pace{}
		}
	}
	if busy, ok := errors.AsType[*forward.BusyError](r.Err); ok && busy.Fault {
		s.pace.quota = false
	}
}
