package retention

import (
	"time"

	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/segment"
)

// A clock gives the time for retention. Edge hosts boot in 1970 and jump to the present, and such a
// step must not delete messages.
//
// It starts at the wall clock, but not before the newest message and not more than half of MaxAge after
// it, so a host that was off for a month deletes nothing at first. Then it advances with the monotonic
// clock. A wall clock that is behind overrides it; one that is ahead does not.
type clock struct {
	start  int64 // ms since 1970
	opened time.Time
}

func newClock(wall time.Time, newest int64, maxAge time.Duration) clock {
	start := wall.UnixMilli()
	if newest > 0 {
		start = min(max(start, newest), newest+maxAge.Milliseconds()/2)
	}
	return clock{start: start, opened: time.Now()}
}

// now returns the time in ms since 1970.
func (c *clock) now(wall time.Time) int64 {
	return min(c.start+time.Since(c.opened).Milliseconds(), wall.UnixMilli())
}

// retireExpired deletes the segments whose newest message is older than MaxAge.
func (m *Manager) retireExpired() {
	if m.follower() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	expired := m.expired(0)
	m.hookBlocked = len(expired) > 0 && m.hooks.object(expired[len(expired)-1].End()) != nil
	for range expired {
		if m.retireOldest() != nil {
			return
		}
	}
}

// expired returns the segments at the log's start that are too old, or will be within a time. The caller holds mu.
func (m *Manager) expired(within time.Duration) []*segment.Segment {
	now := m.clock.now(m.dir.Now()) + within.Milliseconds()
	maxAge := m.maxAge(now)
	segs, n := m.segments.Segments(), 0
	for i, next := range segs[1:] {
		// The next segment's first message is newer than all of this one, unless the clock went back.
		newest := commitlog.FirstStoreTime(next)
		if end := m.log.End(); next.Base() == end && m.queues.Dispatched() == end { // this one was ended early
			newest = m.queues.LastStoreTime()
		}
		if newest > now-maxAge || m.youngBeforeClockStep(segs[i], now, maxAge) {
			break
		}
		if newest != 0 { // recovery may have emptied the segment
			n = i + 1
		}
	}
	return segs[:n]
}

// youngBeforeClockStep reports whether seg precedes a backward step of the store time and has a
// message younger than maxAge. A time more than maxAge in the future is ignored, or it would block
// retention indefinitely. Times are in ms.
func (m *Manager) youngBeforeClockStep(seg *segment.Segment, now, maxAge int64) bool {
	if seg.End() > m.log.ClockStepAt() {
		return false
	}
	last, cached := m.lastStoreTimes[seg.Base()]
	if !cached {
		var err error
		if last, err = m.log.Reader.LastStoreTime(seg); err != nil {
			return true // the next pass tries again
		}
		m.lastStoreTimes[seg.Base()] = last
	}
	return last > now-maxAge && last <= now+maxAge
}

// topicAgeInterval is the time between two checks of the topics' own age limits.
const topicAgeInterval = 10 * time.Second

// hideExpiredByTopic hides the messages that are older than their topic's own limit, unless a cursor
// retains them. They stay in the log until their segment is deleted.
func (m *Manager) hideExpiredByTopic() {
	// A follower does not know the cursors. Half an Interval allows for the jitter of the passes.
	if m.o.TopicMaxAge == nil || m.follower() && m.o.KeepUnread || time.Since(m.topicAgesAt) < topicAgeInterval-Interval/2 {
		return
	}
	m.topicAgesAt = time.Now()
	var floors map[*consumequeue.Queue]int64
	if m.o.KeepUnread {
		floors = m.queues.Cursors().Floors()
	}
	expiry := m.topicExpiry()
	for _, q := range m.queues.All() {
		age, ok := m.o.TopicMaxAge(q.Topic())
		if !ok || q.Min() >= q.Max() {
			continue
		}
		to, err := m.queues.OffsetByTime(q, expiry(q.Topic(), age), false)
		if err != nil {
			continue // the next pass tries again
		}
		if floor, ok := floors[q]; ok {
			to = min(to, floor)
		}
		m.queues.Deletions.Announce(q, to)
		q.Hide(to)
	}
}
