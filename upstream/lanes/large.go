package lanes

import (
	"slices"
	"time"

	"github.com/sluicemq/sluice/upstream/forward"
)

// A large message would take the link for longer than higher priorities may wait. Where the sender can, it goes apart: on a
// connection of its own, and outside the window and the memory limit of its fairQueue. Its track has nothing else in
// flight. Only a higher priority starts another one meanwhile, which bounds memory and connections.

const (
	minLargeBytes = 32 << 10
	// turnLasts is how long a free connection waits for the message whose turn it is.
	turnLasts = time.Second
)

// largeMessages are those of one upstream that go apart. They are guarded by the scheduler's lock.
type largeMessages struct {
	inFlight [forward.MaxLarge]*transmission // by connection

	next         *entry // whose turn it is
	nextPriority int
	nextUntil    time.Time
}

func (s *scheduler) isLargeLocked(wireBytes int64) bool {
	return wireBytes > minLargeBytes && (wireBytes > s.window.Bytes() || s.exceedsRate(wireBytes))
}

func (e *entry) goesApartLocked(wireBytes int64) bool {
	return e.scheduler.sender.Load().LargeApart && e.scheduler.isLargeLocked(wireBytes) && !e.independent()
}

// admits reports whether a large message of e may start.
func (l *largeMessages) admits(e *entry, priority int, now time.Time) bool {
	if e != l.next && priority <= l.nextPriority && now.Before(l.nextUntil) {
		return false
	}
	precedes := func(t *transmission) bool { return t != nil && t.flow.priority >= priority }
	return slices.Contains(l.inFlight[:], nil) && !slices.ContainsFunc(l.inFlight[:], precedes)
}

// goApartLocked gives a free connection to the permit, whose size must be 0.
func (t *transmission) goApartLocked() {
	l := &t.entry.scheduler.large
	free := slices.Index(l.inFlight[:], nil)
	l.inFlight[free], t.apart = t, free+1
	if l.next == t.entry {
		l.next, l.nextUntil = nil, time.Time{}
	}
	t.unbufferLocked()
	if t.probe != nil { // other queues need not wait for its outcome
		t.probe.probing = false
	}
}

// freeConnectionLocked gives the turn to the highest priority's oldest hold. Otherwise the queue that has just sent would be the first again.
func (t *transmission) freeConnectionLocked() {
	s, now := t.entry.scheduler, time.Now()
	l := &s.large
	l.inFlight[t.apart-1], l.next, l.nextUntil = nil, nil, time.Time{}
	for e := range s.resting {
		h := e.hold
		if h == nil || h.unpaid {
			continue
		}
		e.client.wake() // the window may have grown, so that its message is no longer large
		first := l.next == nil || h.priority > l.nextPriority || h.priority == l.nextPriority && h.since.Before(l.next.hold.since)
		if first && e.goesApartLocked(h.bytes) {
			l.next, l.nextPriority, l.nextUntil = e, h.priority, now.Add(s.debts.wait(now, h.priority)+turnLasts)
		}
	}
}
