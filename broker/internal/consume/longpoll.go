package consume

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// A longPoll is a pull that waits until a message matches, its time expires or its topic is deleted. It has no goroutine:
//
//	watches its queue ──grown, or expired──▶ ready ──▶ read ──▶ response
//	       ▲                                   ▲        │
//	       └─────────nothing left to read──────┴──more──┘
//
// Only the caller that removes the watch from the queue may schedule the poll.
type longPoll struct {
	pull
	polls     *connPolls
	from      int64 // the next offset to scan; the messages from offset to here did not match
	began     time.Time
	watch     spool.Watch
	timer     *time.Timer
	expired   atomic.Bool // its time has run out, or its connection has closed
	nextReady *longPoll   // guarded by connPolls.mu

	limited  bool        // limitSkipping has set its timer
	rerouted atomic.Bool // see RouteWatcher
}

// connPolls has the long polls of one connection. One goroutine serves those that are ready, and ends after the last
// of them. A client that does not read its responses therefore blocks only that goroutine.
type connPolls struct {
	*Puller
	conn    *remoting.Conn
	records spool.Records // owned by the goroutine of serve

	mu         sync.Mutex
	active     map[*longPoll]struct{}
	closed     bool
	firstReady *longPoll // the ready list
	lastReady  *longPoll
	serving    bool
}

// start turns a pull that has found nothing before the offset from into a long poll. It fails if there are too many.
func (c *connPolls) start(p *pull, from int64) *protocol.Error {
	if c.longPolls.Add(1) > c.maxLongPolls {
		c.longPolls.Add(-1)
		return protocol.Busy("%d pulls wait for messages, as many as may; try again in some seconds", c.maxLongPolls)
	}
	l := &longPoll{pull: *p, polls: c, from: from, began: time.Now()}
	l.watch.Grown = l.schedule
	if !c.add(l) {
		c.longPolls.Add(-1) // the connection has closed
	} else if !l.watchQueue() {
		l.schedule()
	}
	return nil
}

// add registers a poll and starts its timer. It reports false if the connection has closed.
func (c *connPolls) add(l *longPoll) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	if c.active == nil {
		c.active = map[*longPoll]struct{}{}
		context.AfterFunc(c.conn.Context(), c.close)
	}
	c.active[l] = struct{}{}
	l.timer = time.AfterFunc(l.wait, l.expire)
	c.watcher.track(l, true)
	return true
}

// remove unregisters a poll that has ended.
func (c *connPolls) remove(l *longPoll) {
	l.timer.Stop()
	c.watcher.track(l, false)
	c.mu.Lock()
	delete(c.active, l)
	c.mu.Unlock()
	c.longPolls.Add(-1)
}

// close expires all polls, and makes add reject new ones.
func (c *connPolls) close() {
	c.mu.Lock()
	c.closed = true
	active := slices.Collect(maps.Keys(c.active))
	c.mu.Unlock()
	for _, l := range active {
		l.expire()
	}
}

// watchQueue makes the poll wait for new messages. After it has reported true, the caller no longer owns the poll. It
// reports false if there is something to read or the wait has ended, and the caller must then schedule the poll.
func (l *longPoll) watchQueue() bool {
	l.limitSkipping()
	from, at, skipping := l.from, l.from, l.skipping()
	if l.polls.history.mayReach(l.queue, at) {
		at = min(at, l.queue.DispatchedMax()) // a watch waits only at the queue's end
	}
	if !l.queue.Watch(at, &l.watch) {
		return false
	}
	// The poll may have expired, the topic been deleted or the group been reset just before the watch began.
	deleted := at < from && !l.polls.history.mayReach(l.queue, from)
	expired := l.expired.Load() || deleted || skipping && l.offset < l.queue.Min() || l.polls.offsets.ResetWaits(l.queue.Topic(), l.group.Name, l.queue.ID())
	return !expired || !l.queue.Unwatch(&l.watch)
}

// skipping reports whether a very long poll, such as a downlink's, has skipped messages that do not match.
func (l *longPoll) skipping() bool { return l.wait > checkValidity && l.from > l.offset }

// limitSkipping shortens a poll that is skipping. Only the response moves the client's position, and a client that
// reconnects with a position among deleted messages must assume a gap. The limit is a quarter of the age of the queue's
// oldest message, so it costs no traffic where messages are retained for days. A deletion of the skipped messages ends
// the poll at once.
func (l *longPoll) limitSkipping() {
	if !l.skipping() {
		return
	}
	if l.offset < l.queue.Min() {
		l.expired.Store(true)
	} else if !l.limited {
		retained := l.polls.history.now().Sub(time.UnixMilli(l.polls.spool.EarliestStoreTime(l.queue)))
		l.timer.Reset(min(max(retained/4, time.Second), l.wait) - time.Since(l.began))
	}
	l.limited = true
}

// expire ends the wait. A poll that is not watching its queue now notices that in its next watchQueue.
func (l *longPoll) expire() {
	l.expired.Store(true)
	if l.queue.Unwatch(&l.watch) {
		l.schedule()
	}
}

// schedule appends the poll to the ready list, and starts the connection's goroutine if it is not running.
func (l *longPoll) schedule() {
	c := l.polls
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.firstReady == nil {
		c.firstReady = l
	} else {
		c.lastReady.nextReady = l
	}
	c.lastReady = l
	if !c.serving {
		c.serving = true
		go c.serve()
	}
}

// serve reads for the ready polls in order, until none is left.
func (c *connPolls) serve() {
	for {
		c.mu.Lock()
		l := c.firstReady
		if l == nil {
			c.serving = false
			c.mu.Unlock()
			return
		}
		c.firstReady, l.nextReady = l.nextReady, nil
		c.mu.Unlock()
		if !c.conn.Do(func(ctx context.Context) { l.read(ctx) }) {
			c.remove(l)
		}
	}
}

// read responds to the poll if it has a result, and otherwise lets it wait again.
func (l *longPoll) read(ctx context.Context) {
	if ctx.Err() != nil {
		l.polls.remove(l)
		return
	}
	if to, ok := l.polls.redirectOf(&l.pull, l.from); ok {
		l.polls.remove(l)
		_ = l.polls.conn.Write(func(dst []byte) []byte { return l.polls.appendRedirect(dst, &l.pull, to) })
		return
	}
	records := &l.polls.records
	defer records.Release()
	result := l.polls.read(&l.pull, l.from, records)
	outdated := l.outdated(result.Status)
	if outdated {
		records.Release()
		result.Status, result.Next = spool.NoMatchedMessage, l.from
	}
	l.subscription.Pulled(l.polls.conn.Context(), l.queue.ID(), l.from, result)
	if !outdated && result.Err == nil && shouldWait(result.Status, l.from) {
		l.from = max(result.Next, l.from)
		if !l.expired.Load() {
			if !l.watchQueue() {
				l.schedule()
			}
			return
		}
		result.Min, result.Max, result.Next = l.queue.Min(), l.queue.DispatchedMax(), l.from
		result.Status = spool.OffsetOverflowOne
		if l.from > l.offset && !l.limited { // a downlink treats an early NoMatchedMessage as a change of the route
			result.Status = spool.NoMatchedMessage
		}
	}
	l.polls.remove(l)
	_ = l.polls.conn.WriteSized(records.Bytes()+maxPullHeaderBytes, func(dst []byte) []byte { return l.polls.appendResult(dst, &l.pull, records, result) })
}

// checkValidity is how long the checks of a pull, such as that of its group's settings, remain valid.
const checkValidity = 5 * time.Minute

// outdated reports whether the client must ask again: because it may have lost the right to read, or to learn of
// the topic's new queues during a very long poll.
func (l *longPoll) outdated(found spool.ReadStatus) bool {
	if l.permit.Outdated() || l.rerouted.Load() {
		return true
	}
	if l.logical != nil { // the queue may have moved
		if topic, ok := l.polls.topics.Get(l.queue.Topic()); ok && topic.Mapping != l.logical.mapping {
			return true
		}
	}
	if l.wait <= checkValidity {
		return false
	}
	topic, ok := l.polls.topics.Get(l.queue.Topic())
	return ok && topic.ReadQueueNums != l.queues || found == spool.Found && time.Since(l.began) > checkValidity
}
