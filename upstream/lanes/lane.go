package lanes

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/spool"
)

// rateTime is about how far the rate of a lane looks back.
const rateTime = 5 * time.Second

// A lane is the forwarders of one topic's queues to one upstream.
type lane struct {
	set *Set
	laneKey
	route      atomic.Pointer[route] // nil while no rule joins the two
	forwarders []*forwarder          // guarded by Set.mu; only appended to
	// added says that a reload created the lane's cursors. Guarded by Set.mu.
	added bool

	acceptedAfter  atomic.Int64 // nanoseconds from Set.opened to the last acknowledgement
	exhaustedAfter atomic.Int64 // likewise to when a refused message last had nothing left to try; see barrier.go

	mu     sync.Mutex // a leaf
	counts Counts
	record Record
	rate   float64 // settled messages per second, at rateAt
	rateAt time.Time

	// For trends. Guarded by mu.
	settled  int64      // messages, also those that counts leaves out
	fullAt   time.Time  // see noteFullBatch
	fullBy   bottleneck // what has limited that batch, if that is known
	parkedAt time.Time  // of the last dead letter
}

type laneKey struct{ upstream, topic string }

// forwarderLocked returns nil if the queue has none yet.
func (l *lane) forwarderLocked(q *spool.Queue) *forwarder {
	if id := int(q.ID()); id < len(l.forwarders) && l.forwarders[id].queue == q {
		return l.forwarders[id]
	}
	for _, f := range l.forwarders {
		if f.queue == q {
			return f
		}
	}
	return nil
}

// count adds the outcome of a batch to the statistics of the lane and of the upstream that it went to.
func (l *lane) count(s *scheduler, c Counts, settled int64) {
	s.mu.Lock()
	s.counts.add(c)
	s.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts.add(c)
	l.record.add(c)
	l.settled += settled
	if c.Parked > 0 {
		l.parkedAt = time.Now()
	}
	l.rate, l.rateAt = l.rateLocked()+float64(settled)/rateTime.Seconds(), time.Now()
}

func (l *lane) rateLocked() float64 {
	return l.rate * math.Exp(-time.Since(l.rateAt).Seconds()/rateTime.Seconds())
}

func (c *Counts) add(d Counts) {
	*c = Counts{c.Sent + d.Sent, c.Forwarded + d.Forwarded, c.Parked + d.Parked, c.Held + d.Held,
		c.Filtered + d.Filtered, c.Superseded + d.Superseded, c.Failures + d.Failures, c.Expired + d.Expired}
}
