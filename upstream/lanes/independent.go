package lanes

import (
	"time"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A queue with one series of relayed requests, or with those of one edge, has a window of its own, as its shippers would have a
// connection of their own. The scheduler's window would take one queue's slow request for a full link, and make the
// others wait for it. A pause that the server asks for is its own too. Rate, budget and the limits of a fairQueue still apply.

// independent reports whether the entry replays the requests of such a queue, or their dead letters.
func (e *entry) independent() bool { return e.scheduler.sender.Load().Replays && e.client.ownsQueue() }

func (s *Set) independent(q *spool.Queue) bool {
	return q != nil && s.o.Sidecar.Independent(q)
}

func (f *forwarder) ownsQueue() bool { return f.lane.set.independent(f.queue) }

// ownWindowLocked returns nil if the entry uses the scheduler's window.
func (e *entry) ownWindowLocked() *forward.Window {
	if !e.independent() {
		return nil
	}
	if e.window == nil || e.retry != nil {
		e.window = new(forward.Window)
	}
	return e.window
}

// updateWindowLocked gives the round trip of an acknowledged batch to its window.
func (t *transmission) updateWindowLocked() {
	switch shared, bytes, took := &t.entry.scheduler.window, t.compressedBytes(), time.Since(t.sentAt); {
	case t.window != nil:
		t.window.Update(bytes, bytes, took) // an HTTP sender has one batch of a queue in flight
	case t.apart > 0:
		shared.UpdateApart(bytes, took)
	default:
		shared.Update(bytes, t.load, took)
	}
}
