package lanes

import (
	"context"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/streams"
)

// This file has what differs with Options.Broker. A message leaves a broker as it leaves a sidecar that has
// fetched it from there: it keeps its first edge, and its path names the broker.

// compile returns the rules of some settings for this Set.
func (s *Set) compile(to Settings) (rules, error) {
	all, err := to.compile()
	if s.o.Broker != nil {
		for _, r := range all {
			r.brokerID = s.o.Broker.ID
		}
	}
	return all, err
}

// StaysInBroker reports whether a topic is one that a sidecar would forward and a broker does not. Traces describe
// the broker's own clients, and light queues repeat the messages of other topics.
func StaysInBroker(topic string) bool {
	return topic == message.TopicTrace || strings.HasPrefix(topic, message.LightQueuePrefix)
}

// waitingEdges is Broker.WaitingEdges, or nil in a sidecar.
func (s *Set) waitingEdges(upstream string) []string {
	if s.o.Broker == nil {
		return nil
	}
	return s.o.Broker.WaitingEdges(upstream)
}

// hasReturned reports whether a broker's routes have forwarded a message before. Sending it again would never end.
func hasReturned(properties []byte, brokerID string) bool {
	return brokerID != "" && identity.PathOf(properties).Has(brokerID)
}

// stampRelayed gives m its origin and its path. It appends the new properties to room, and returns that.
func stampRelayed(room []byte, m *message.Message, brokerID string) []byte {
	start := len(room)
	room = message.AppendPropertiesIf(room, m.Properties, func(name []byte) bool { return string(name) != identity.PropertyVia })
	room = origin.Keep(room, m.Properties)
	room = message.AppendProperty(room, identity.PropertyVia, identity.PathOf(m.Properties).Fetched(brokerID))
	m.Properties = slices.Clip(room[start:])
	return room
}

// causeOfHole returns why the messages just before an offset are missing from the queue.
func (f *forwarder) causeOfHole(before int64) streams.Cause {
	if f.lane.set.o.Broker != nil && before <= f.queue.Min() {
		return streams.StoreFull
	}
	return streams.Damaged
}

// overtaken reports whether a broker's retention has deleted messages that the forwarder has not settled.
func (f *forwarder) overtaken() bool {
	c := cursorOf(f.queue, f.lane.upstream)
	return f.lane.set.o.Broker != nil && c != nil && c.Offset() < f.queue.Min()
}

// skipDeletedLocked records the messages that retention has deleted, once no batch can still deliver them. The cursor
// moves only after the record is durable, so after a power cut it shows the loss again.
func (f *forwarder) skipDeletedLocked(ctx context.Context) error {
	if !f.overtaken() || !f.idleLocked() {
		return nil
	}
	from, to := f.cursor.Offset(), f.queue.Min()
	f.log().Error("messages were deleted for lack of space before they were forwarded", "from", from, "to", to)
	f.owed = &unrecorded{streams.Gap{From: from, To: to, Count: to - from, Cause: streams.StoreFull}, mainTrack, to}
	return f.recordLossLocked(ctx)
}

// AddForwarders gives new queues their forwarders and cursors now, without waiting for Run to notice them.
func (s *Set) AddForwarders() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addForwardersLocked()
}

// RecordDeletions has the routes of a broker record the messages that its retention has deleted before they were
// sent. It waits only for the records of orphans. Without it, a route that waits for its upstream records them only afterwards.
func (s *Set) RecordDeletions() {
	for _, forwarders := range s.activeLanes() {
		for _, f := range forwarders {
			if f.overtaken() {
				f.wake()
			}
		}
	}
	if !s.operating.TryLock() { // an operator may be dealing with the orphans, and the next call looks again
		return
	}
	defer s.operating.Unlock()
	for c := range s.cursors() {
		if c.Offset() < c.Queue().Min() && s.isOwedOrphan(c) {
			s.recordOrphanDeletion(c)
		}
	}
}

// isOwedOrphan reports whether a cursor has no route, and nobody has given up its messages. The caller holds operating.
func (s *Set) isOwedOrphan(c *spool.Cursor) bool {
	topic := c.Queue().Topic()
	_, isRetiring := s.retiring[laneKey{c.Name(), topic}]
	return !isRetiring && topic != streams.GapTopic && !s.plan.Load().rules.join(c.Name(), topic)
}

// recordOrphanDeletion is skipDeletedLocked for a cursor without a forwarder.
func (s *Set) recordOrphanDeletion(c *spool.Cursor) {
	q := c.Queue()
	gap := streams.Gap{Topic: q.Topic(), Queue: q.ID(), From: c.Offset(), To: q.Min(), Cause: streams.StoreFull, Upstream: c.Name()}
	s.addPeriod(&gap, q)
	log := s.o.Logger.With("upstream", c.Name(), "topic", q.Topic(), "queue", q.ID(), "from", gap.From, "to", gap.To)
	if err := s.o.Streams.Lost(context.Background(), gap); err != nil {
		log.Debug("cannot record deleted messages of an orphaned backlog; retrying", "err", err)
		return
	}
	log.Error("messages of an orphaned backlog were deleted for lack of space")
	c.Advance(gap.To)
}

// addPeriod says in the gap of a broker's deletion when its messages were stored.
func (s *Set) addPeriod(gap *streams.Gap, q *spool.Queue) {
	if s.o.Broker != nil && gap.Cause == streams.StoreFull {
		gap.StoredFrom, gap.StoredTo = s.o.Broker.Period(q, gap.From, gap.To)
	}
}
