package lanes

import (
	"fmt"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
)

// This file paces backlogs for an upstream with forward.Features.PacedBacklog.
//
// After each interruption, an entry withholds as many messages as its queue has unsent. The scheduler releases those
// at forward.BacklogRate, by priority and weight. A queue may send whatever it has beyond the withheld number. So each
// new message lets one go, even if the order makes that an old one, and a queue that keeps up never waits.

// releaseSize is the number of messages that an entry gets released at a time.
const releaseSize = forward.BacklogRate / 10

var whyBacklogPaced = fmt.Sprintf("the backlog is paced at %d messages a second on top of live traffic, unless rate is set", forward.BacklogRate)

// A catchUp is an entry's part in the pace. It counts messages of the main track; the live track has no backlog.
type catchUp struct {
	interrupted bool // withheld is outdated
	withheld    int64
	released    int64 // and not settled yet
}

// unsent returns the number of messages before end that wait for the main track and are not in flight.
func (f *forwarder) unsent(end int64) int64 {
	live := f.spanFrom(liveTrack, 0, end)
	n := f.backlog(end) - (live.to - live.from)
	if last := f.last[mainTrack]; last != nil {
		n -= max(last.to-f.cursor.Offset(), 0)
	}
	return max(n, 0)
}

// sendable returns how many of its unsent messages the entry's client may send now.
func (e *entry) sendable(unsent int64) int {
	e.scheduler.mu.Lock()
	defer e.scheduler.mu.Unlock()
	return e.sendableLocked(unsent)
}

func (e *entry) sendableLocked(unsent int64) int {
	switch s := e.scheduler; {
	case !s.sender.Load().PacedBacklog, s.limits.Rate > 0, s.outage != nil: // an outage lets only probes go
		e.catchUp = catchUp{interrupted: true}
	case e.interrupted:
		e.catchUp = catchUp{withheld: unsent}
	default:
		e.withheld = min(e.withheld, unsent) // the stream may have dropped some
	}
	if e.withheld == 0 {
		return math.MaxInt
	}
	return int(min(unsent-e.withheld, math.MaxInt))
}

// withholdLocked returns what the pace leaves of a demand. An entry asks for a release only when it has used the last
// one, so a slow link saves up no burst.
func (e *entry) withholdLocked(d demand) demand {
	e.interrupted = e.interrupted || d.interrupted
	n := e.sendableLocked(d.unsent)
	d.release = e.withheld > 0 && (n < releaseSize || e.paced.flow != nil)
	if n == 0 {
		d.live, d.backlog = d.live && d.overtakes, false
	}
	return d
}

// releaseLocked releases the withheld messages that are due, and returns when more may be.
func (s *scheduler) releaseLocked(now time.Time) time.Duration {
	for f := s.paced.next(0); f != nil; f = s.paced.next(0) {
		if wait := s.releases.wait(now); wait > 0 {
			return s.throttleLocked(now, wait, whyBacklogPaced)
		}
		if len(s.permits) > 0 && now.Sub(s.lastAccepted) > liveAge { // a link that hangs would deliver them all at once
			return pollPause
		}
		e := f.first()
		n := min(e.withheld, releaseSize)
		e.withheld, e.released = e.withheld-n, e.released+n
		f.served += float64(n) / float64(f.weight)
		s.releases.take(now, n)
		e.paced.move(e, nil)
		e.client.wake()
	}
	return wake.Forever
}

// refundSkipped gives back to the pace the released messages that were settled without being forwarded, as by a filter.
func (t *transmission) refundSkipped(settled, forwarded int64) {
	if !t.sender.PacedBacklog {
		return
	}
	t.locked(func(s *scheduler) {
		if used := min(t.entry.released, settled); used > 0 {
			t.entry.released -= used
			s.releases.take(time.Now(), -used*(settled-forwarded)/settled)
			s.changed.Notify()
		}
	})
}
