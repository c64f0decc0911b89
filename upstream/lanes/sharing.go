package lanes

import (
	"slices"

	"github.com/sluicemq/sluice/upstream/forward"
)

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
// That does not hold once either has had a parallel route, which may be meant to store them differently, as for another tenant.
func (s *Set) peers(sharing *forward.Sharing, own *route, topic string, logOffset int64) map[string]bool {
	history, plan, found := s.history.load(), s.plan.Load(), map[string]bool{}
	for name, known := range history {
		filtered := !forward.Implicit(topic) && known.hadOtherFilter(topic, own.Filter)
		if name == own.Upstream || filtered || !sharing.SameTarget(known.Destination) {
			continue
		}
		hasRoute := plan.route(name, topic) != nil
		parallel := known.Parallel || history[own.Upstream].Parallel
		replaced := !hasRoute && (!parallel || slices.Contains(known.Failovers, own.Upstream))
		if replaced || logOffset >= known.RetargetedAt && known.storedLike(own.rule, sharing.Session, topic, logOffset) {
			found[name] = hasRoute
		}
	}
	return found
}
