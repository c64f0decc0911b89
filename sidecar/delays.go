package sidecar

import (
	"github.com/sluicemq/sluice/broker/delay"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// upstreamDelays reports whether the delayed messages of a topic are forwarded before they are due.
func (s *Sidecar) upstreamDelays(topic string) bool {
	return s.router.Lanes != nil && s.router.Lanes.CanDelay(topic)
}

// pendingDelays sums up the messages of matching topics that wait in the engine's timer.
func (s *Sidecar) pendingDelays(match func(topic string) bool) delay.Pending {
	return s.engine.Delays().Pending(match)
}

func (s *Sidecar) delayStatus() routestatus.Delayed {
	var d routestatus.Delayed
	timer := s.engine.Delays()
	d.Unsorted = timer.Figures().Behind // first: a message that is counted in between is counted twice, not never
	all := timer.Pending(func(string) bool { return true }).Messages
	d.Upstream = timer.Pending(func(topic string) bool { return len(s.router.Lanes.Readers(topic)) > 0 }).Messages
	d.Local = max(all-d.Upstream, 0) + timer.LocalCopies()
	return d
}

// upcoming reads transactions before the timer, which a committed message may enter.
func (s *Sidecar) upcoming() (u routestatus.Upcoming) {
	u.Transactions, u.Abandoned = s.engine.OpenTransactions()
	for topic, messages := range s.engine.Delays().PendingByTopic() {
		u.Delayed = append(u.Delayed, routestatus.DelayedTopic{Topic: topic, Upstreams: s.router.Lanes.Readers(topic), Messages: messages})
	}
	return u
}
