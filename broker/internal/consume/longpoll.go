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

// A heldPull waits until a message matches, its time is over or its topic is deleted. It
// costs no goroutine:
//
//	watches its queue ──grown, or over──▶ ready ──▶ read ──▶ answer
//	       ▲                                ▲        │
//	       └───────nothing left to read─────┴──more──┘
//
// Whoever takes its watch out of the queue makes it ready, nobody else does.
type heldPull struct {
	pull
	room  *waitingRoom
	from  int64 // what it scanned without a match it does not scan again
	since time.Time
	watch spool.Watch
	timer *time.Timer
	over  atomic.Bool // its time is, or its connection
	next  *heldPull   // in the list of those that are ready

	limited  bool        // limitSkipping has set its time
	rerouted atomic.Bool // see RouteWatcher
}

// A waitingRoom has the held pulls of one connection. One goroutine serves all that are
// ready, and ends with the last of them: a client that takes no answers keeps only that
// one busy.
type waitingRoom struct {
	*Puller
	conn    *remoting.Conn
	records spool.Records // of whoever serves

	mu      sync.Mutex
	pulls   map[*heldPull]struct{}
	closed  bool
	first   *heldPull // ready ones
	last    *heldPull
	serving bool
}

// hold lets a pull wait that has found nothing up to an offset, or returns why not.
func (r *waitingRoom) hold(p *pull, from int64) *protocol.Error {
	if r.held.Add(1) > r.maxHeld {
		r.held.Add(-1)
		return protocol.Busy("%d pulls wait for messages, as many as may; try again in some seconds", r.maxHeld)
	}
	h := &heldPull{pull: *p, room: r, from: from, since: time.Now()}
	h.watch.Grown = h.ready
	if !r.enter(h) {
		r.held.Add(-1) // nobody is there to be answered
	} else if !h.wait() {
		h.ready()
	}
	return nil
}

// enter takes a pull in, until it is answered or the connection ends.
func (r *waitingRoom) enter(h *heldPull) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return false
	}
	if r.pulls == nil {
		r.pulls = map[*heldPull]struct{}{}
		context.AfterFunc(r.conn.Context(), r.close)
	}
	r.pulls[h] = struct{}{}
	h.timer = time.AfterFunc(h.pull.hold, h.expire)
	r.notices.track(h, true)
	return true
}

func (r *waitingRoom) leave(h *heldPull) {
	h.timer.Stop()
	r.notices.track(h, false)
	r.mu.Lock()
	delete(r.pulls, h)
	r.mu.Unlock()
	r.held.Add(-1)
}

func (r *waitingRoom) close() {
	r.mu.Lock()
	r.closed = true
	pulls := slices.Collect(maps.Keys(r.pulls))
	r.mu.Unlock()
	for _, h := range pulls {
		h.expire()
	}
}

// wait gives the pull away until there is something to read. It reports false when there
// is, or its wait is over.
func (h *heldPull) wait() bool {
	h.limitSkipping()
	from, at, skipping := h.from, h.from, h.skipping()
	if h.room.history.mayReach(h.queue, at) {
		at = min(at, h.queue.DispatchedMax()) // a watch waits only at the queue's end
	}
	if !h.queue.Watch(at, &h.watch) {
		return false
	}
	// It may have been over, the topic deleted or the group moved, just before the pull began to wait.
	deleted := at < from && !h.room.history.mayReach(h.queue, from)
	over := h.over.Load() || deleted || skipping && h.offset < h.queue.Min() || h.room.offsets.ResetWaits(h.queue.Topic(), h.group.Name, h.queue.ID())
	return !over || !h.queue.Unwatch(&h.watch)
}

// skipping reports whether a very long poll, such as a downlink's, has passed messages that do not match.
func (h *heldPull) skipping() bool { return h.pull.hold > checkedFor && h.from > h.offset }

// limitSkipping ends such a poll in time. Only the response moves the client's position, and a client that reconnects
// with a position among deleted messages must assume a gap. The limit is a quarter of the time that the queue reaches
// back, so it costs no traffic where messages are kept for days. A deletion of the skipped messages ends the poll at once.
func (h *heldPull) limitSkipping() {
	if !h.skipping() {
		return
	}
	if h.offset < h.queue.Min() {
		h.over.Store(true)
	} else if !h.limited {
		kept := h.room.history.now().Sub(time.UnixMilli(h.room.spool.EarliestStoreTime(h.queue)))
		h.timer.Reset(min(max(kept/4, time.Second), h.pull.hold) - time.Since(h.since))
	}
	h.limited = true
}

// expire ends the wait. A pull that does not wait now notices when it would again.
func (h *heldPull) expire() {
	h.over.Store(true)
	if h.queue.Unwatch(&h.watch) {
		h.ready()
	}
}

// ready has the pull served.
func (h *heldPull) ready() {
	r := h.room
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.first == nil {
		r.first = h
	} else {
		r.last.next = h
	}
	r.last = h
	if !r.serving {
		r.serving = true
		go r.serve()
	}
}

// serve reads for those that are ready, one after the other.
func (r *waitingRoom) serve() {
	for {
		r.mu.Lock()
		h := r.first
		if h == nil {
			r.serving = false
			r.mu.Unlock()
			return
		}
		r.first, h.next = h.next, nil
		r.mu.Unlock()
		if !r.conn.Do(func(ctx context.Context) { h.read(ctx) }) {
			r.leave(h)
		}
	}
}

// read answers the pull if there is an answer, and else lets it wait on.
func (h *heldPull) read(ctx context.Context) {
	if ctx.Err() != nil {
		h.room.leave(h)
		return
	}
	if r, ok := h.room.redirectOf(&h.pull, h.from); ok {
		h.room.leave(h)
		_ = h.room.conn.Write(func(dst []byte) []byte { return h.room.appendRedirect(dst, &h.pull, r) })
		return
	}
	records := &h.room.records
	defer records.Release()
	result := h.room.read(&h.pull, h.from, records)
	outdated := h.outdated(result.Status)
	if outdated {
		records.Release()
		result.Status, result.Next = spool.NoMatchedMessage, h.from
	}
	h.subscription.Pulled(h.room.conn.Context(), h.queue.ID(), h.from, result)
	if !outdated && result.Err == nil && nothingYet(result.Status, h.from) {
		h.from = max(result.Next, h.from)
		if !h.over.Load() {
			if !h.wait() {
				h.ready()
			}
			return
		}
		result.Min, result.Max, result.Next = h.queue.Min(), h.queue.DispatchedMax(), h.from
		result.Status = spool.OffsetOverflowOne
		if h.from > h.offset && !h.limited { // a downlink takes an early NoMatchedMessage for a change of the route
			result.Status = spool.NoMatchedMessage
		}
	}
	h.room.leave(h)
	_ = h.room.conn.WriteSized(records.Bytes()+pullHeaderMax, func(dst []byte) []byte { return h.room.appendResult(dst, &h.pull, records, result) })
}

// checkedFor is how long the checks of a pull, such as that of its group's settings, remain valid.
const checkedFor = 5 * time.Minute

// outdated reports whether the client must ask again: because it may have lost the right to read, or to learn of
// the topic's new queues during a very long poll.
func (h *heldPull) outdated(found spool.ReadStatus) bool {
	if h.permit.Outdated() || h.rerouted.Load() {
		return true
	}
	if h.logical != nil { // the queue may have moved
		if topic, ok := h.room.topics.Get(h.queue.Topic()); ok && topic.Mapping != h.logical.mapping {
			return true
		}
	}
	if h.pull.hold <= checkedFor {
		return false
	}
	topic, ok := h.room.topics.Get(h.queue.Topic())
	return ok && topic.ReadQueueNums != h.queues || found == spool.Found && time.Since(h.since) > checkedFor
}
