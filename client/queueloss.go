package client

import (
	"errors"
	"time"
)

// A broker that loses the tail of a queue, or its whole disk, gives the lost offsets to new messages.
// A consumer that kept its offset would skip them. It finds them by their store time instead.

// A pullHistory is what a pull loop has seen of its queue since the last seek.
type pullHistory struct {
	epoch      int
	valid      bool  // the broker has accepted an offset
	lastOffset int64 // of the last pulled message; -1 if there is none, or if the broker has lost it
	lastStored int64 // its store time in ms; 0 if there is none
}

func (l *pullLoop) historyAt(at position) *pullHistory {
	if l.history.epoch != at.epoch {
		l.history = pullHistory{epoch: at.epoch, lastOffset: -1}
	}
	return &l.history
}

func (h *pullHistory) record(r PullResult) {
	h.valid = true
	if n := len(r.Messages); n > 0 {
		h.lastOffset, h.lastStored = r.Messages[n-1].QueueOffset, r.Messages[n-1].StoreTimestamp
	}
}

// checkForLoss runs after a failure or a closed connection. It moves the queue back if the broker no longer
// has the last pulled message, which matters even if the queue has grown past its old end again.
// It returns errSlaveBehind if that cannot be decided yet.
func (l *pullLoop) checkForLoss(at position) (moved bool, err error) {
	h := l.historyAt(at)
	if h.lastOffset < 0 {
		return false, nil
	}
	last := position{at.ctx, h.lastOffset, at.epoch}
	wasSlave := l.readsSlave()
	r, err := l.request(last, 1, 0)
	switch {
	case err != nil:
		return false, err
	case r.Status == PullOffsetIllegal && isReset(last, r):
		l.m.resetOffset(l.q, r.Next)
		return true, nil
	case last.offset < r.Min: // it has expired
		return false, nil
	case len(r.Messages) > 0 && r.Messages[0].QueueOffset == last.offset && r.Messages[0].StoreTimestamp == h.lastStored:
		return false, nil
	case last.offset >= r.Max && r.Status != PullOffsetIllegal && (wasSlave || l.readsSlave()):
		return false, errSlaveBehind
	}
	next, err := l.firstAfterLoss(at, min(last.offset, r.Max))
	if err == nil {
		l.continueAt(at, next)
	}
	return err == nil, err
}

// errSlaveBehind means that a slave has not reached the last pulled message. Its master may still have it.
var errSlaveBehind = errors.New("the slave is behind the consumer")

// readsSlave reports whether the current route sends the queue's pulls to a slave.
func (l *pullLoop) readsSlave() bool {
	route := l.m.c.routes.get(l.m.c.ns.wrap(l.q.queue.Topic))
	if route == nil {
		return false
	}
	_, id, _ := route.Broker(l.q.queue.BrokerName, l.broker)
	return id != masterID
}

// afterOverflow returns where to continue when the offset is beyond the queue's end.
func (l *pullLoop) afterOverflow(at position, r PullResult) (int64, error) {
	switch h := l.historyAt(at); {
	case h.lastStored > 0:
		return l.firstAfterLoss(at, r.Max)
	case h.valid || l.m.broadcasts() && at.epoch == firstEpoch:
		// The offset was once inside the queue. Nothing tells old messages from new ones, so none is skipped.
		return r.Min, nil
	}
	return r.Next, nil
}

// firstAfterLoss returns the offset of the first message that is newer than all pulled ones, but at most limit.
func (l *pullLoop) firstAfterLoss(at position, limit int64) (int64, error) {
	h := l.historyAt(at)
	offset, err := l.m.c.OffsetByTime(at.ctx, l.q.queue, time.UnixMilli(h.lastStored+1))
	if err == nil {
		h.lastOffset = -1
	}
	return min(offset, limit), err
}
