package routestatus

import (
	"math"
	"time"

	"github.com/sluicemq/sluice/upstream/streams"
)

// growth is how fast a backlog grows, per second.
type growth struct{ messages, bytes float64 }

// growthByTopic returns the growth of each topic's slowest lane, unless all of them catch up.
func (r *Report) growthByTopic() map[string]growth {
	topics := map[string]growth{}
	for i := range r.Lanes {
		l := &r.Lanes[i]
		messages := l.Inflow
		if !halted(&l.LaneStatus) {
			messages -= l.Rate
		}
		if l.Drain == nil && messages > topics[l.Topic].messages {
			topics[l.Topic] = growth{messages, messages * float64(l.BacklogBytes) / float64(l.Backlog)}
		}
	}
	return topics
}

// untilFull estimates when the store or a stream reaches a limit. It is nil if they do not at the current rates.
func (r *Report) untilFull(policyOf func(topic string) *streams.Policy) *time.Duration {
	sums, policies := map[string]growth{}, map[string]*streams.Policy{}
	for topic, g := range r.growthByTopic() {
		p := policyOf(topic)
		sums[p.Name], policies[p.Name] = growth{sums[p.Name].messages + g.messages, sums[p.Name].bytes + g.bytes}, p
	}
	seconds, space, total := math.Inf(1), r.Spool.BacklogCapacity, 0.0
	for _, s := range r.Streams {
		space -= s.Bytes
		g, p := sums[s.Name], policies[s.Name]
		if g.bytes == 0 {
			continue
		}
		own := float64(s.MaxBytes-s.Bytes) / g.bytes
		if s.MaxMessages > 0 {
			own = min(own, float64(s.MaxMessages-s.Messages)/g.messages)
		}
		if p.MaxAge > 0 {
			own = min(own, (p.MaxAge - s.Oldest).Seconds())
		}
		if p.TTL == 0 || own < (p.TTL-s.Oldest).Seconds() { // otherwise it stops growing before
			seconds, total = min(seconds, own), total+g.bytes
		}
	}
	if total > 0 {
		seconds = min(seconds, float64(space)/total)
	}
	if seconds > longestDrain.Seconds() {
		return nil
	}
	return new(time.Duration(max(seconds, 0) * float64(time.Second)))
}
