package lanes

import (
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/timestamps"
)

// loadCorrections gives a batch the corrections for the times of its messages, which have been read. ok is false if the
// batch must wait for those in flight, because only their results show which messages have been sent.
func (s *Set) loadCorrections(t *transmission, r *route, track int, ms []message.Message) (ok bool, err error) {
	source := s.stampedSource(r.Upstream, ms[0].Topic, ms[0].QueueID, track)
	t.corrections, err = s.timestamps.View(source)
	if err == nil && t.corrections.Outdated(ms) {
		if t.previous != nil {
			return false, nil
		}
		s.timestamps.Adopt(source, r.unsentFrom(source.Source))
		t.corrections, err = s.timestamps.View(source)
	}
	return err == nil, err
}

func (s *Set) stampedSource(upstream, topic string, queue int32, track int) timestamps.Source {
	return timestamps.Source{
		Source:   forward.Source{Topic: topic, Queue: int(queue), Track: track},
		Upstream: upstream, Formerly: s.history.load()[upstream].Formerly,
	}
}

// unsentFrom returns the offset from which no upstream of the route can have a message of an idle source.
func (r *route) unsentFrom(source forward.Source) (offset int64) {
	for _, sched := range r.schedulers {
		offset = max(offset, sched.deliveries.UnsentFrom(source))
		source.For = r.Upstream // the others are failover upstreams
	}
	return offset
}

// correctFrom lets the messages of a paused forwarder go with the newest corrections, from an offset on.
func (f *forwarder) correctFrom(offset int64) {
	s := f.lane.set
	s.timestamps.Adopt(s.stampedSource(f.lane.upstream, f.queue.Topic(), f.queue.ID(), mainTrack), offset)
}
