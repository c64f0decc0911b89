package upstream

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// This file finds out whether a broker that takes plain sends still has what it acknowledged. The offsets
// of a queue only rise, so a queue that ends before an acknowledged offset has lost its tail. A loss stays
// hidden if other producers have filled the queue up to that offset again.

const (
	// dispatchLag is how long a queue's maximum offset may lag behind an acknowledgement. Brokers build
	// their queues in the background.
	dispatchLag = 30 * time.Second
	// cutRetry is the wait for a locked source that has a cut.
	cutRetry = 250 * time.Millisecond
	// maxIntactChecks bounds an audit pass, so that many idle queues cost an unreliable link little.
	maxIntactChecks = 256
	// maxRouteFailures bounds the routes that a pass requests in vain.
	maxRouteFailures = 4
	// unroutedFor is how long after its last acknowledgement a queue is checked without a route. It is
	// Apache's default retention.
	unroutedFor = 72 * time.Hour
	// earliestSetClock is the year 2000 in Unix seconds. A clock before it has not been set.
	earliestSetClock = 946684800
)

// period changes whenever the broker may have restarted: with each new connection, and with each loss,
// because a connection to a proxy outlasts its brokers. It is 0 without a connection.
func (c *brokerConn) period() uint64 {
	if !c.meter.Connected() {
		return 0
	}
	return c.meter.Connections() + c.losses.Load()
}

// settled reports whether the queue's maximum offset must have reached the tail's end.
func (t *queueTail) settled() bool { return t.end > 0 && time.Since(t.ackedAt) >= dispatchLag }

func (t *queueTail) checkedOn(c *brokerConn) bool {
	return t.checkedIn != 0 && t.checkedIn == c.period()
}

// askOffset makes an offset request for a queue. known is false if the broker does not grant it.
func (c *brokerConn) askOffset(ctx context.Context, q protocol.MessageQueue, code protocol.RequestCode, h protocol.Header) (offset int64, known bool, err error) {
	req := protocol.NewRequest(code, h, nil)
	req.AddField("bname", q.BrokerName)
	resp, err := c.await(ctx, c.start(ctx, req))
	if err != nil {
		return 0, false, err
	}
	var r protocol.OffsetResponse
	known = resp.ResponseCode() == protocol.Success && resp.DecodeHeader(&r) == nil && r.Offset >= 0
	return r.Offset, known, nil
}

// checkTail compares a settled tail with the queue's maximum offset. The caller holds the queue's token.
func (c *brokerConn) checkTail(ctx context.Context, key tailKey) (lost bool, err error) {
	tails, q := &c.s.ledger.tails, key.queue
	tail := tails.get(key)
	if !tail.settled() {
		return false, nil
	}
	end, known, err := c.askOffset(ctx, q, protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: q.Topic, QueueID: q.QueueID})
	if err != nil {
		return false, err
	}
	period := c.period()
	if lost = known && end < tail.end; lost && end == 0 {
		moved, err := c.topicMoved(ctx, q)
		if err != nil {
			return false, err
		}
		lost = !moved
	}
	if lost {
		c.cutTail(ctx, key, &tail, end)
		period = c.period()
	}
	tails.update(key, func(t *queueTail) { t.checkedAt, t.checkedIn = time.Now(), period })
	return lost, nil
}

// topicMoved reports whether the topic of q has been deleted on this broker and is not routed to it. Apache
// states 0 as the end of such a queue, as it does for one that has lost everything.
func (c *brokerConn) topicMoved(ctx context.Context, q protocol.MessageQueue) (bool, error) {
	if c.s.brokerOf(ctx, q, "") != nil {
		return false, nil
	}
	req := protocol.NewRequest(protocol.GetTopicStatsInfo, &protocol.TopicRequest{Topic: q.Topic}, nil)
	req.AddField("bname", q.BrokerName)
	resp, err := c.await(ctx, c.start(ctx, req))
	return err == nil && resp.ResponseCode() == protocol.TopicNotExist, err
}

// cutTail tells the sources of a queue that it ends before its tail. Messages that were stored since the
// loss hide where it begins, so it counts from the first one stored after the last acknowledgement.
func (c *brokerConn) cutTail(ctx context.Context, key tailKey, tail *queueTail, end int64) {
	q, from := key.queue, max(end-tail.unanswered, 0)
	if from > 0 && tail.ackedAt.Unix() >= earliestSetClock {
		h := protocol.SearchOffsetRequest{Topic: q.Topic, QueueID: q.QueueID, Timestamp: tail.ackedAt.UnixMilli() + 1}
		if first, known, _ := c.askOffset(ctx, q, protocol.SearchOffsetByTimestamp, &h); known { // else from is the best estimate
			from = min(from, first)
		}
	}
	c.s.logger.Warn("an upstream queue ends before messages that it has acknowledged",
		"topic", q.Topic, "broker", q.BrokerName, "queue", q.QueueID, "end", end, "acknowledged", tail.end)
	c.losses.Add(1)
	c.s.ledger.tails.cut(key, from, end)
	select {
	case c.s.plain.cut <- struct{}{}:
	default:
	}
}

// checkQueue looks for a loss before a send can hide it, and points the source's position at the queue.
func (p *plainSend) checkQueue() error {
	st, tails := p.state, &p.s.ledger.tails
	if tail := tails.get(p.key); !tail.checkedOn(p.conn) {
		if _, err := p.conn.checkTail(p.ctx, p.key); err != nil {
			return p.transient(err)
		}
	}
	if st.applyCuts(0); st.LostTo > 0 {
		return st.verify(p.rest)
	}
	if p.position = decodePosition(st.Offsets); !p.position.refersTo(p.key) {
		p.position = streamPosition{destination: p.key.destination, stream: p.key.server, start: p.rest[0].QueueOffset}
		st.leaveQueue(p.target)
		st.Offsets, st.savedHash = p.position.encode(), 0 // announce saves it
		tails.join(st)
	}
	return nil
}

// recordOffset compares the offset at which ms were stored with the tail from before their request, and
// adds it to the source's position. It returns ErrRestart if the source must go back.
func (p *plainSend) recordOffset(resp *protocol.Command, ms []message.Message, before *queueTail) error {
	var h protocol.SendMessageResponse
	// A message that must be sent singly may be stored in another queue, such as that of the timers.
	if p.req.single || resp.DecodeHeader(&h) != nil || h.QueueID != p.target.QueueID || h.QueueOffset < 0 || h.QueueOffset > math.MaxInt64/2 {
		return nil
	}
	st, tails := p.state, &p.s.ledger.tails
	if h.QueueOffset < before.end {
		p.conn.cutTail(p.ctx, p.key, before, h.QueueOffset)
		st.applyCuts(offsetAfter(ms))
		p.position = decodePosition(st.Offsets)
	}
	end, now, period := h.QueueOffset+int64(len(ms)), time.Now(), p.conn.period()
	tails.update(p.key, func(t *queueTail) {
		t.end, t.unanswered, t.ackedAt, t.checkedAt, t.checkedIn = max(t.end, end), 0, now, now, period
		t.addr = p.conn.addr
	})
	if st.LostTo > 0 {
		return st.verify(ms)
	}
	p.position.addRequest(ms, uint64(end))
	st.Offsets, st.AckedAt, st.Addr = p.position.encode(), now.UnixMilli(), p.conn.addr
	return nil
}

// recordUnanswered notes that the queue may have more messages than it has acknowledged.
func (p *plainSend) recordUnanswered(messages int) {
	p.s.ledger.tails.update(p.key, func(t *queueTail) { t.unanswered, t.checkedIn = t.unanswered+int64(messages), 0 })
}

// keepPositions runs savePositions until ctx ends.
func (s *RocketMQ) keepPositions(ctx context.Context) error {
	timer := time.NewTimer(savePositionInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		case <-s.plain.cut:
		}
		if s.savePositions(); s.ledger.tails.hasCuts() {
			timer.Reset(cutRetry)
		} else {
			timer.Reset(savePositionInterval)
		}
	}
}

// auditTails finds the losses of idle queues until ctx ends.
func (s *RocketMQ) auditTails(ctx context.Context) error {
	ticker := time.NewTicker(auditInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		if s.ledger.onLoss.Load() != nil {
			s.checkIdleTails(ctx)
		}
	}
}

// checkIdleTails checks the queues whose broker may have restarted since their last check. It always checks
// one of each broker: that finds losses behind a proxy, and keeps Apache from closing an idle connection.
// Failures are left to the next pass.
func (s *RocketMQ) checkIdleTails(ctx context.Context) {
	for st := range s.ledger.allStates() {
		if st.mu.TryLock() {
			st.recoverTail()
			st.mu.Unlock()
		}
	}
	conns, intact, unrouted := map[string]*brokerConn{}, 0, 0
	for _, key := range s.ledger.tails.settledKeys() {
		if key.destination != s.destinationOf(key.queue) {
			continue
		}
		broker, tail := key.queue.BrokerName, s.ledger.tails.get(key)
		conn, asked := conns[broker]
		if !asked && unrouted < maxRouteFailures {
			if conn = s.brokerOf(ctx, key.queue, tail.fallbackAddr()); conn == nil {
				unrouted++
				s.ledger.tails.update(key, func(t *queueTail) { t.checkedAt = time.Now() }) // the next pass tries others
			}
		}
		if conn == nil || key.server != 0 && key.server != shortHash(conn.addr) {
			continue
		}
		if asked && (tail.checkedOn(conn) || intact >= maxIntactChecks) {
			continue
		}
		queue, err := s.plain.queues.acquire(ctx, key.queue, conn)
		if err != nil {
			return
		}
		lost, err := conn.checkTail(ctx, key)
		s.plain.queues.release(key.queue, queue)
		if conns[broker] = conn; err != nil {
			conns[broker] = nil
			s.ledger.tails.update(key, func(t *queueTail) { t.checkedAt = time.Now() }) // another may have a newer address
		} else if !lost {
			intact++
		}
	}
}

// fallbackAddr returns where to check the queue if its broker has left the route, or "" to leave it unchecked.
func (t *queueTail) fallbackAddr() string {
	if time.Since(t.ackedAt) > unroutedFor && t.ackedAt.Unix() >= earliestSetClock {
		return ""
	}
	return t.addr
}

// brokerOf returns the connection to the broker of a queue. If the route lacks that broker, it returns the
// one to fallback, unless that is empty or now belongs to another broker. It returns nil if neither works.
func (s *RocketMQ) brokerOf(ctx context.Context, q protocol.MessageQueue, fallback string) *brokerConn {
	route, err := s.producer.Route(ctx, q.Topic)
	if errors.Is(err, client.ErrTopicNotFound) {
		route = new(client.Route)
	} else if err != nil {
		return nil
	}
	if addr, ok := route.Master(q.BrokerName); ok {
		return s.conn(addr)
	}
	reused := slices.ContainsFunc(route.Write, func(other protocol.MessageQueue) bool {
		addr, _ := route.Master(other.BrokerName)
		return addr == fallback
	})
	if fallback == "" || reused {
		return nil
	}
	return s.conn(fallback)
}

// settledKeys returns the keys of the settled tails, the least recently checked first.
func (t *tailTable) settledKeys() (keys []tailKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, tail := range t.tails {
		if tail.settled() {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b tailKey) int { return t.tails[a].checkedAt.Compare(t.tails[b].checkedAt) })
	return keys
}
