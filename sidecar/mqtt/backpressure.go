package mqtt

import (
	"time"

	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A reason code ends a delivery (MQTT 5, section 4.4): a mosquitto bridge deletes the message, and so does
// Paho. A closed connection loses it too unless the client keeps a session. So a message that the spool
// refuses for now gets no response until it is stored, and holds up those after it. Its connection stays
// open, is read as far as the inbox allows, and needs no worker between two attempts.

const firstRetryPause, maxRetryPause = 10 * time.Millisecond, time.Second

var errMemoryWanted = reason{codeBusy, "the spool is full, and other clients wait for the memory that the message holds"}

// retryState paces the attempts to store a burst that has been blocked. The zero value sets no limit.
type retryState struct {
	failures int
	batch    int                 // arrivals for the next attempt; doubles, because there may be little free space
	watchdog *membudget.Watchdog // of the blocked arrival's memory
}

// nextBatch returns how many of n arrivals to store now.
func (r *retryState) nextBatch(n int) int {
	if r.batch > 0 {
		n, r.batch = min(n, r.batch), min(2*r.batch, maxPending/overhead)
	}
	return n
}

func (r *retryState) reset() {
	r.watchdog.Stop()
	*r = retryState{}
}

// postpone frees the first done arrivals of a burst, and schedules another attempt at the next, which is
// blocked. It returns the result for the task.
func (c *connection) postpone(b *burst, done int) (more bool) {
	r := &b.retry
	if done > 0 {
		r.reset()
	}
	size := b.free(done)
	a := &b.arrivals[0]
	if r.failures == 0 {
		r.watchdog = a.lease.Watch(func(error) { c.hangUp(errMemoryWanted) })
	}
	backoff := wake.Backoff{Min: firstRetryPause, Max: maxRetryPause}
	pause := backoff.Delay(r.failures)
	if pause == maxRetryPause && backoff.Base(r.failures-1) < maxRetryPause {
		c.door.warn("cannot store an MQTT message yet; withholding its acknowledgement", "client", c.session.id, "topic", a.Name, "err", a.err)
	}
	r.failures, r.batch = r.failures+1, 1
	return c.inbox.postpone(b, size, pause)
}

// resume makes the refused arrivals of a postponed burst due again. If the connection is ending, they are
// discarded instead: the client sends them again, and would get no acknowledgement of this copy.
func (c *connection) resume(b *burst) {
	if b.retry.failures == 0 {
		return
	}
	if c.inbox.fatal = c.inbox.retriesStopped(); c.inbox.fatal != nil {
		c.hangUp(c.inbox.fatal)
		return
	}
	for i := range b.arrivals {
		if a := &b.arrivals[i]; temporary(a.err) {
			a.err = nil
		}
	}
}
