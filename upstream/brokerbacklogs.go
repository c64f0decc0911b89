package upstream

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/rocketmq/unread"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/internal/backpressure"
)

// measureInterval is the longest time for which a measurement decides about a sidecar's messages.
const measureInterval = time.Second

// A backlogWatch serves a broker that deletes unread messages; any other has an unread.Watch. It measures how much of
// the space the backlogs of routes keep, and makes sidecars wait before that runs out. It is safe for concurrent use.
type backlogWatch struct {
	*Router
	broker string

	measuring longlock.Mutex
	latest    atomic.Pointer[measurement]
	rejecting atomic.Bool // a sidecar has been rejected since the last decision that accepted everything
}

// A measurement is the state of all backlogs at one time. It is not changed.
type measurement struct {
	backpressure.Decision
	at       time.Time
	end      int64            // of the log
	oldest   int64            // the log offset of the first unsent message, or else end
	capacity int64            // bytes; 0 if unknown
	longest  int64            // the largest span of a route for which sidecars can wait
	spans    map[string]int64 // the largest of each upstream that has a backlog, orphans included
}

// admit returns the response for a sidecar that has to keep a topic's messages, or nil.
func (w *backlogWatch) admit(topic string) error {
	if !w.isCurrent(w.latest.Load()) {
		w.Lanes.AddForwarders() // a new topic's backlog counts only once it has cursors
		w.measure()
	}
	m := w.latest.Load()
	upstream, waits := m.Topics[topic]
	if !waits {
		return unread.LimitUndispatched(w.spool, w.broker, m.longest)
	}
	w.rejecting.Store(true)
	// Every release retries after this code. A pause in the response would make them hold back their other topics too.
	return errcode.Errorf(protocol.ServiceNotAvailable, errcode.ShortOfSpace,
		"broker %s is short of space, and accepts no more of %s until its route to %s has caught up", w.broker, topic, upstream)
}

func (w *backlogWatch) isCurrent(m *measurement) bool {
	_, end, _ := w.spool.Extent()
	hasGrown := m.capacity > 0 && end-m.end > m.capacity/unread.MeasuresPerStore
	hasAged := len(m.Topics) > 0 && time.Since(m.at) > measureInterval
	return !hasGrown && !hasAged
}

// measure replaces the latest measurement, unless another call does so meanwhile.
func (w *backlogWatch) measure() {
	before := w.latest.Load()
	w.measuring.Lock()
	defer w.measuring.Unlock()
	if w.latest.Load() != before {
		return
	}
	_, end, _ := w.spool.Extent()
	m := &measurement{at: time.Now(), end: end, oldest: end, capacity: w.spool.Capacity(), spans: map[string]int64{}}
	if w.spool.KeepsUnread() {
		w.latest.Store(m)
		return
	}
	var routes []backpressure.Route
	for q := range w.spool.Queues() {
		for _, c := range q.Cursors() {
			at, waits := w.logOffset(c)
			if !waits {
				continue
			}
			r := backpressure.Route{Upstream: c.Name(), Topic: q.Topic(), Span: w.spool.RecordBytes(at, end)}
			m.oldest, m.spans[r.Upstream] = min(m.oldest, at), max(m.spans[r.Upstream], r.Span)
			if w.mayWait(r) {
				routes = append(routes, r)
				m.longest = max(m.longest, r.Span)
			}
		}
	}
	limit := backpressure.Limit(m.capacity, w.spool.SegmentBytes(), before != nil && len(before.Topics) > 0)
	if m.capacity > 0 && m.longest > limit {
		w.markHalted(routes)
		m.Decision = backpressure.Decide(routes, limit)
	} else {
		w.rejecting.Store(false)
	}
	w.latest.Store(m)
}

// mayWait is false for an orphaned cursor, which nothing would ever move, and for commands and gap records.
func (w *backlogWatch) mayWait(r backpressure.Route) bool {
	return slices.Contains(w.Lanes.Readers(r.Topic), r.Upstream) && !forward.Implicit(r.Topic) && !lookup.IsCommandTopic(r.Topic)
}

func (w *backlogWatch) markHalted(routes []backpressure.Route) {
	halted := map[[2]string]bool{}
	for _, l := range w.Lanes.Status().Lanes {
		halted[[2]string{l.Upstream, l.Topic}] = l.State.Halts()
	}
	for i, r := range routes {
		routes[i].Halted = halted[[2]string{r.Upstream, r.Topic}]
	}
}

// logOffset returns where the first stored message lies that a cursor has not passed.
func (w *backlogWatch) logOffset(c *spool.Cursor) (at int64, ok bool) {
	q := c.Queue()
	from := max(c.Offset(), q.Min())
	if from >= q.DispatchedMax() {
		return 0, false
	}
	_, at, err := w.spool.Measure(q, from, from+1)
	return at, err == nil
}

// atRisk returns the upstreams whose backlogs are large enough to be reported, sorted.
func (m *measurement) atRisk() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.spans)), func(upstream string) bool {
		isSmall := m.capacity == 0 || m.spans[upstream] <= backpressure.WarningSpan(m.capacity)
		return isSmall && !slices.Contains(m.Upstreams, upstream)
	})
}

// Problems implements health.Part. An upstream has at most one.
func (w *backlogWatch) Problems() []health.Problem {
	var found health.List
	m := w.latest.Load()
	for _, upstream := range m.atRisk() {
		size := fmt.Sprintf("keeps %s, and the broker's store can hold about %s", units.Size(m.spans[upstream]), units.Size(m.capacity))
		if topics := m.topicsWaitingFor(upstream); topics != "" && w.rejecting.Load() {
			found.Addf(unread.EdgesWaiting, upstream, "edges have to keep their messages of %s, because the backlog of the route to upstream %s %s", topics, upstream, size)
		} else {
			found.Addf(unread.BacklogAtRisk, upstream, "the backlog for upstream %s %s", upstream, size)
		}
	}
	return found
}

// topicsWaitingFor names some of the topics that sidecars have to keep because of an upstream, or returns "".
func (m *measurement) topicsWaitingFor(upstream string) string {
	return units.Names(slices.DeleteFunc(slices.Sorted(maps.Keys(m.Topics)), func(topic string) bool { return m.Topics[topic] != upstream }))
}
