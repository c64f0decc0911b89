package retention

import (
	"math"
	"sort"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/deletion"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/segment"
)

// An expiry says which records have reached an age. A deletion cannot be undone, so it goes by clock.Age.Certain.
// Store times may come from a wrong clock. They count only for the records that are older than the timeline, as
// after an upgrade, and only by a confirmed clock.
type expiry struct {
	before    int64 // all records before this log offset have
	inherited int64 // those before this one have if their store time is old
	storedBy  int64 // the newest store time that is old, in ms
}

// expiry counts by one of the timelines of the ClockFile.
func (m *Manager) expiry(g *deletion.Group, age time.Duration, timeline *clock.Timeline) expiry {
	age = age.Truncate(time.Millisecond)
	if g.ClockAhead(clock.Tolerance) { // even a time service can be wrong
		return expiry{before: timeline.BeforeRunning(age)}
	}
	e := expiry{before: timeline.Before(func(a clock.Age) bool { return a.Certain >= age })}
	if now := m.dir.Clock.Read(); now.Wall.Confirmed && timeline == m.ages.timeline {
		e.inherited, e.storedBy = m.ages.inherited, now.Time.Add(-age).UnixMilli()
	}
	return e
}

// storeExpiry returns the expiry that MaxAge will have within a time. The caller holds mu.
func (m *Manager) storeExpiry(within time.Duration) expiry {
	g := m.group()
	age := g.MaxAge() - within
	if !m.keeping.Load() {
		return m.expiry(g, age, m.ages.timeline)
	}
	e := m.expiry(g, age, m.ages.forwarded)
	if m.needs.consumers != nil {
		e.before = min(e.before, m.expiry(g, age, m.ages.consumed).before)
	}
	return e
}

// Age returns the least time for which the record at a log offset has been in the store.
func (m *Manager) Age(logOffset int64) time.Duration { return m.ages.timeline.Age(logOffset).Certain }

// Left is clock.Stopwatch.Left for the boots of this store's host.
func (m *Manager) Left(boot string, date time.Time) (left time.Duration, resumed bool) {
	return m.ages.timeline.Left(boot, date)
}

// NoteEnd starts the age of the records that have been appended, forwarded or consumed since the last pass.
func (m *Manager) NoteEnd() {
	m.ages.timeline.State(m.log.End())
	if m.keeping.Load() {
		m.Pause(m.updateNeeds)
		m.ages.forwarded.State(m.log.End())
		m.ages.consumed.State(m.log.End())
	}
}

// retireExpired deletes the segments whose newest message is older than MaxAge.
func (m *Manager) retireExpired() {
	if m.follower() {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refreshNeeds()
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
	e := m.storeExpiry(within)
	segs, n := m.segments.Segments(), 0
	for i, seg := range segs[:len(segs)-1] {
		if seg.End() <= e.before {
			n = i + 1
			continue
		}
		if seg.End() > e.inherited {
			break
		}
		last, err := m.lastStoreTime(seg)
		if err != nil || last > e.storedBy { // after an error, the next pass tries again
			break
		}
		if clock.IsSet(time.UnixMilli(last)) { // otherwise it goes with a later one
			n = i + 1
		}
	}
	if n > 0 && m.o.Core && !m.keeping.Load() {
		unread := m.oldestUnread()
		n = sort.Search(n, func(i int) bool { return segs[i].End() > unread })
	}
	return segs[:n]
}

// oldestUnread returns the log offset of the oldest stored message that a cursor has not durably passed.
func (m *Manager) oldestUnread() int64 {
	oldest := int64(math.MaxInt64)
	for q, floor := range m.queues.Cursors().Floors() {
		oldest = min(oldest, m.logOffsetOf(q, max(floor, q.StoredMin())))
	}
	return oldest
}

// lastStoreTime returns the store time in ms of a full segment's last record, or 0. The caller holds mu.
func (m *Manager) lastStoreTime(seg *segment.Segment) (int64, error) {
	if last, cached := m.lastStoreTimes[seg.Base()]; cached {
		return last, nil
	}
	last, err := m.log.Reader.LastStoreTime(seg)
	if err == nil {
		m.lastStoreTimes[seg.Base()] = last
	}
	return last, err
}

// firstUnexpired returns the offset of the first message that a queue must keep.
func (m *Manager) firstUnexpired(q *consumequeue.Queue, e expiry) (int64, error) {
	first, err := m.queues.FirstAtOrAfter(q, q.Min(), e.before)
	if err != nil || e.inherited <= e.before {
		return first, err
	}
	inheritedEnd, err := m.queues.FirstAtOrAfter(q, first, e.inherited)
	if err != nil {
		return first, err
	}
	young, err := m.queues.OffsetByTime(q, e.storedBy+1, false)
	young = min(young, inheritedEnd)
	if young > first && clock.IsSet(time.UnixMilli(m.queues.FirstStoreTime(q, young-1, young))) {
		return young, err
	}
	return first, err
}

// topicAgeInterval is the time between two checks of the topics' own age limits.
const topicAgeInterval = 10 * time.Second

// hideExpiredByTopic hides the messages that are older than their topic's own limit, unless a cursor
// retains them. They stay in the log until their segment is deleted.
func (m *Manager) hideExpiredByTopic() {
	if m.deferred.Load() {
		return
	}
	// A follower does not know the cursors. Half an Interval allows for the jitter of the passes.
	if m.o.TopicMaxAge == nil || m.follower() && m.atEdge() || time.Since(m.topicAgesAt) < topicAgeInterval-Interval/2 {
		return
	}
	m.topicAgesAt = time.Now()
	var floors map[*consumequeue.Queue]int64
	if m.atEdge() {
		m.Pause(func() {
			m.updateNeeds()
			floors = m.needs.cursors
		})
	} else if m.o.Core {
		floors = m.queues.Cursors().Floors()
	}
	g := m.group()
	for _, q := range m.queues.All() {
		age, ok := m.o.TopicMaxAge(q.Topic())
		if !ok || q.Min() >= q.DispatchedMax() {
			continue
		}
		floor, forwarded := floors[q]
		timeline := m.ages.timeline
		if forwarded && m.atEdge() {
			timeline = m.ages.forwarded
		}
		e := m.expiry(g, g.TopicMaxAge(q.Topic(), age), timeline)
		to, err := m.firstUnexpired(q, e)
		if err != nil {
			continue // the next pass tries again
		}
		if forwarded {
			to = min(to, floor)
		}
		if to > q.Min() {
			m.ages.hiddenTo = max(m.ages.hiddenTo, e.before)
		}
		m.queues.Deletions.Announce(q, to)
		q.Hide(to)
	}
}
