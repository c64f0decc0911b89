package lanes

import (
	"iter"
	"time"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/protocol/message"
)

// A localEnd implements forward.Local for one upstream. It takes no lock of the Set or of a forwarder.
type localEnd struct {
	set      *Set
	upstream string
}

func (e localEnd) Age(logOffset int64) time.Duration { return e.set.o.Streams.Age(logOffset).Certain }

func (e localEnd) BacklogStart() int64 {
	s := e.set
	if s.o.Sidecar.Retained() == nil { // only retained values need a closer bound
		return 0
	}
	start := s.spool.Dispatched()
	for q := range s.spool.Queues() {
		if s.plan.Load().route(e.upstream, q.Topic()) == nil {
			continue
		}
		next := q.Min()
		if c := cursorOf(q, e.upstream); c != nil {
			next = max(next, c.Offset())
		}
		if next >= q.DispatchedMax() {
			continue
		}
		_, first, err := s.spool.Measure(q, next, next+1)
		if err != nil {
			return 0
		}
		start = min(start, first)
	}
	return start
}

func (e localEnd) Retained() iter.Seq[*message.Message] {
	retained := e.set.o.Sidecar.Retained()
	if retained == nil {
		return nil
	}
	return func(yield func(*message.Message) bool) {
		for m := range retained {
			if r := e.set.plan.Load().route(e.upstream, m.Topic); r != nil && r.prepare(m) && !yield(m) {
				return
			}
		}
	}
}

// prepare gives a message the topic and the content that the route sends, and returns false if it sends nothing.
func (r *route) prepare(m *message.Message) bool {
	if r.err != nil || !r.wants(m) {
		return false
	}
	if r.Transform != nil {
		if _, err := r.Transform.Apply(nil, m, nil); err != nil { // the original has become a dead letter
			return false
		}
	}
	m.Topic = r.topic
	return true
}

// hasExpired reports whether the Message Expiry Interval of a message is over.
func (s *Set) hasExpired(m *message.Message) bool {
	interval := mqttprops.IntervalOf(m.Properties)
	return interval > 0 && s.o.Streams.Age(m.PhysicalOffset).Certain >= interval.Duration()
}
