package lanes

import "github.com/sluicemq/sluice/upstream/forward"

// This file decides whose cursors at the receiver a batch uses; see forward.Sharing.

// source returns the name by which the scheduler's upstream knows a track of the lane to the named upstream.
func (s *scheduler) source(name, topic string, queue int32, track int) forward.Source {
	source := forward.Source{Topic: topic, Queue: int(queue), Track: track}
	if s.name != name {
		source.For = name
	}
	return source
}

// chooseLedger lets a failover upstream continue the cursors of the preferred one, if its receiver has them. It may ask
// the receiver, and a failure becomes the result of the batch. r may be nil.
func (t *transmission) chooseLedger(r *route) {
	sharing := t.sender.Sharing
	if r == nil || sharing == nil || t.unprepared != nil {
		return
	}
	preferred := r.schedulers[0]
	if preferred == t.entry.scheduler || !sharing.SameTarget(preferred.sender.Load().Destination) {
		return
	}
	var store string
	if store, t.unprepared = sharing.Store(t.ctx); preferred.deliveries.HasUsed(store) {
		t.owner = preferred
	}
}

// peers returns the result of forward.Batch.Peers for the messages from a log offset on. The cursors of a peer pass no message
// that the route would store, unless the peer has stored it in the same way.
//
// An upstream without a route for the topic counts as an earlier name of this one, whatever it has made of the messages.
// One with a route may be meant to store them differently, as when a second table is filled before the first is replaced.
func (s *Set) peers(sharing *forward.Sharing, own *route, topic string, logOffset int64) map[string]bool {
	history, plan, found := s.history.load(), s.plan.Load(), map[string]bool{}
	for name, known := range history {
		filtered := !forward.Implicit(topic) && known.hadOtherFilter(topic, own.Filter)
		if name == own.Upstream || filtered || !sharing.SameTarget(known.Destination) {
			continue
		}
		r := plan.route(name, topic)
		if r == nil || r.storesLike(own, sharing.User) && logOffset >= known.RetargetedAt {
			found[name] = r != nil
		}
	}
	return found
}

// storesLike reports whether two routes make the same of a message. user is that of the other's upstream.
func (r *route) storesLike(other *route, user string) bool {
	sharing := r.schedulers[0].sender.Load().Sharing
	return sharing != nil && sharing.User == user && r.topic == other.topic && r.transformText() == other.transformText()
}
