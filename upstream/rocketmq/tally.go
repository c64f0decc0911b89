package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/rebalance"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Tally calls found with every run of a source's messages in [from, to) that an upstream topic
// holds, in any queue of any broker. trimmed says that one of them has deleted old messages. The
// error wraps forward.ErrNoCursor where a broker cannot tell. It may run beside Send. Of a source
// that is not spooled each message is a run.
func (s *Driver) Tally(ctx context.Context, n forward.Note, topic string, from, to int64, found func(protocol.LandedRun) error) (trimmed bool, err error) {
	route, err := s.client.RefreshRoute(ctx, topic)
	if errors.Is(err, client.ErrTopicNotFound) {
		return false, fmt.Errorf("no broker that is up has topic %s", topic)
	}
	if err != nil {
		return false, err
	}
	queues, err := s.physicalQueues(ctx, topic, route)
	if err != nil {
		return false, err
	}
	origin := s.cursorName(&n, topic)
	// A broker stores a sequence number once. So the queue that the source uses, which often has all, spares it the others.
	isTarget := func(q protocol.MessageQueue) bool { return q == n.Target }
	if i := slices.IndexFunc(queues, isTarget); i > 0 {
		queues[0], queues[i] = queues[i], queues[0]
	}
	var inTarget int64
	for _, q := range queues {
		if q.BrokerName == n.Target.BrokerName && inTarget == to-from {
			continue
		}
		addr, _, _ := route.Broker(q.BrokerName, 0)
		h := protocol.TallyLandedRequest{OpenLandingRequest: origin, QueueID: q.QueueID, From: from, To: to, Singly: !n.Source.Spooled()}
		oldest, err := s.conn(addr).tally(ctx, &h, func(run protocol.LandedRun) error {
			if isTarget(q) {
				inTarget += run.Count
			}
			return found(run)
		})
		if err != nil {
			return false, fmt.Errorf("%s queue %d of %s: %w", topic, q.QueueID, q.BrokerName, err)
		}
		trimmed = trimmed || oldest > 0
	}
	return trimmed, nil
}

// checkReplay implements forward.Features.CheckReplay. A broker that does not respond, or is not Sluice, passes.
func (s *Driver) checkReplay(ctx context.Context, topic string) error {
	route, _ := s.client.RefreshRoute(ctx, topic)
	if route == nil {
		return nil
	}
	h := protocol.TallyLandedRequest{OpenLandingRequest: s.cursorName(new(forward.Note), topic), Offset: math.MaxInt64}
	for _, q := range slices.CompactFunc(rebalance.Sorted(route.Write), func(a, b protocol.MessageQueue) bool { return a.BrokerName == b.BrokerName }) {
		addr, _, _ := route.Broker(q.BrokerName, 0)
		resp, err := s.conn(addr).call(ctx, topic, protocol.NewRequest(protocol.TallyLanded, &h, nil))
		var t protocol.LandedTally
		if err == nil && protocol.Unmarshal(resp.Body, &t) == nil && !t.Stamps {
			return fmt.Errorf("broker %s is too old to keep a replay from doubling rows; upgrade it first", q.BrokerName)
		}
	}
	return nil
}

// physicalQueues returns the queues that hold a topic's messages. The route of a static topic has its logical ones.
func (s *Driver) physicalQueues(ctx context.Context, topic string, route *client.Route) (queues []protocol.MessageQueue, err error) {
	data, err := s.client.QueryRoute(ctx, route.Topic)
	if err != nil {
		return nil, err
	}
	for _, q := range slices.Concat(data.QueueDatas, data.AbsentQueueDatas) {
		if _, ok := route.Master(q.BrokerName); !ok { // its part would look missing
			return nil, lookup.AwayError(q.BrokerName)
		}
	}
	if len(data.TopicQueueMappingByBroker) == 0 {
		return rebalance.Sorted(slices.Concat(route.Read, route.Write)), nil
	}
	for _, q := range data.QueueDatas {
		for id := range max(q.ReadQueueNums, q.WriteQueueNums) {
			queues = append(queues, protocol.MessageQueue{Topic: topic, BrokerName: q.BrokerName, QueueID: id})
		}
	}
	return queues, nil
}

// tally goes through one queue up to where it ends now, and returns where it begins. If found fails, h is left
// at the part of the queue that has the run.
func (c *brokerConn) tally(ctx context.Context, h *protocol.TallyLandedRequest, found func(protocol.LandedRun) error) (oldest int64, err error) {
	for end := int64(math.MaxInt64); h.Offset < end; {
		resp, err := c.call(ctx, h.Topic, protocol.NewRequest(protocol.TallyLanded, h, nil))
		if err != nil {
			return 0, err
		}
		var t protocol.LandedTally
		if err := protocol.Unmarshal(resp.Body, &t); err != nil {
			return 0, err
		}
		for _, run := range t.Runs {
			if run.From < h.From || run.Count < 1 || run.Count > h.To-run.From {
				return 0, fmt.Errorf("the answer has %d messages from %d on, which were not asked for", run.Count, run.From)
			}
			if err := found(run); err != nil {
				return 0, err
			}
		}
		if end = min(end, t.Max); t.Next <= h.Offset && t.Next < end {
			return 0, fmt.Errorf("the broker does not read on from offset %d", h.Offset)
		}
		oldest, h.Offset = t.Min, t.Next
	}
	return oldest, nil
}
