package client

import (
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
)

// A broker that loses the tail of a queue, or its whole disk, gives the lost offsets to new messages. A consumer that
// kept its offset would skip them, so its position carries the queue's epoch. Sluice checks that in each pull. For
// Apache's broker and older releases the client does: after an outage it pulls the message that the epoch names.

// lossCheck is the state of that check.
type lossCheck struct {
	byClient    bool  // the broker's last response had no epoch
	due         bool  // the epoch may not have been checked since the last outage
	disconnects int64 // the client's count at the last outage
	accepted    int   // the last position.epoch in which a broker has accepted an offset
}

// accept records the response to a pull from at. It reports false if nobody has checked the position, so that the
// pull must be repeated.
func (c *lossCheck) accept(at position, r PullResult) bool {
	unchecked := !c.byClient && !r.epoch.Present && at.queueEpoch.End > 0
	c.byClient, c.accepted = !r.epoch.Present, at.epoch
	c.due = unchecked || c.due && c.byClient
	return !unchecked
}

// epochAfter returns the epoch of r.Next, given that of the request.
func (r *PullResult) epochAfter(asked queueepoch.Epoch) queueepoch.Epoch {
	if n := len(r.Messages); n > 0 && !r.epoch.Present {
		return queueepoch.After(r.Messages[n-1])
	}
	return r.epoch.Or(asked)
}

// withoutMessage returns the epoch that is left when the broker has lost the message that e names. Its store time
// still tells old messages from new ones.
func withoutMessage(e queueepoch.Epoch) queueepoch.Epoch {
	return queueepoch.Epoch{Stored: e.Stored, Reset: e.Reset}
}

// checkAfterOutage runs before each pull, and reports whether it has moved the queue.
func (l *pullLoop) checkAfterOutage(at position) (moved bool, err error) {
	c := &l.loss
	if disconnects := l.m.c.disconnects.Load(); disconnects != c.disconnects || l.failures > 0 {
		c.disconnects, c.due = disconnects, true
	}
	if !c.due {
		return false, nil
	}
	if l.ahead = (readAhead{}); !c.byClient {
		return false, nil
	}
	moved, err = l.checkForLoss(at)
	if c.due = err != nil; errors.Is(err, errSlaveBehind) {
		return false, nil
	}
	return moved, err
}

// checkForLoss moves the queue back if the broker no longer has the message that the epoch names, which matters
// even if the queue has grown past its old end again. It returns errSlaveBehind if that cannot be decided yet.
func (l *pullLoop) checkForLoss(at position) (moved bool, err error) {
	epoch := at.queueEpoch
	if epoch.End == 0 {
		return false, nil
	}
	last := at
	last.offset = epoch.End - 1
	wasSlave := l.readsSlave()
	r, err := l.request(last, 1, 0)
	switch {
	case err != nil:
		return false, err
	case r.Status == PullOffsetIllegal && isReset(last, r):
		l.m.followReset(l.q, last, r)
		return true, nil
	case r.epoch.Present: // this broker checks the next pull itself
		return false, nil
	case last.offset < r.Min: // it has expired
		return false, nil
	case len(r.Messages) > 0 && r.Messages[0].QueueOffset == last.offset && epoch.Identifies(r.Messages[0].PhysicalOffset, r.Messages[0].StoreTimestamp):
		return false, nil
	case last.offset >= r.Max && r.Status != PullOffsetIllegal && (wasSlave || l.readsSlave()):
		return false, errSlaveBehind
	}
	next, err := l.firstAfterLoss(at, min(at.offset, last.offset, r.Max))
	if err == nil {
		l.continueAt(at, next, withoutMessage(epoch))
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
	switch accepted := l.loss.accepted == at.epoch; {
	case accepted && at.queueEpoch.Stored > 0:
		return l.firstAfterLoss(at, r.Max)
	case accepted || l.m.broadcasts() && at.epoch == firstEpoch:
		// The offset was once inside the queue. Nothing tells old messages from new ones, so none is skipped.
		return r.Min, nil
	}
	return r.Next, nil
}

// firstAfterLoss returns the offset of the first message that is newer than all pulled ones, but at most limit.
func (l *pullLoop) firstAfterLoss(at position, limit int64) (int64, error) {
	offset, err := l.m.c.OffsetByTime(at.ctx, l.q.queue, time.UnixMilli(at.queueEpoch.Stored+1))
	return min(offset, limit), err
}
