package rocketmq

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// This file reads the ends of the queues at brokers that take plain sends.

// dispatchLag is how long a queue's maximum offset may lag behind an acknowledgement. Brokers build
// their queues in the background.
const dispatchLag = 30 * time.Second

// settled reports whether the queue's maximum offset must have reached the tail's end.
// A saved time is in the future if the clock has gone back.
func settled(t *forward.Tail) bool { return t.End > 0 && time.Since(t.AckedAt).Abs() >= dispatchLag }

// period changes whenever the broker may have restarted: with each new connection, and with each loss,
// because a connection to a proxy outlasts its brokers. It is 0 without a connection.
func (c *brokerConn) period() uint64 {
	if !c.meters[0].Connected() {
		return 0
	}
	return c.meters[0].Connections() + c.losses.Load()
}

// askOffset makes an offset request for a queue. known is false if the broker does not grant it.
func (c *brokerConn) askOffset(ctx context.Context, req *protocol.Command) (offset int64, known bool, err error) {
	resp, err := c.await(ctx, c.start(ctx, req))
	if err != nil {
		return 0, false, err
	}
	offset, known = offsetIn(resp)
	return offset, known, nil
}

func endRequest(q protocol.MessageQueue) *protocol.Command {
	return queueRequest(q, protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: q.Topic, QueueID: q.QueueID})
}

// queueRequest returns a request that a proxy passes to the broker of q.
func queueRequest(q protocol.MessageQueue, code protocol.RequestCode, h protocol.Header) *protocol.Command {
	req := protocol.NewRequest(code, h, nil)
	req.Coding = protocol.Binary
	req.AddField("bname", q.BrokerName)
	return req
}

func offsetIn(resp *protocol.Command) (offset int64, known bool) {
	var r protocol.OffsetResponse
	known = resp.ResponseCode() == protocol.Success && resp.DecodeHeader(&r) == nil && r.Offset >= 0
	return r.Offset, known
}

func (s *Driver) doubts(log forward.LogID, t *forward.Tail) bool {
	return settled(t) && !s.conn(t.Addr).inEpoch(t.Epoch) && log.Destination == s.destinationOf(log.Queue)
}

// readEnd finds the broker of an idle queue, and leaves it with a session.
func (s *Driver) readEnd(ctx context.Context, log forward.LogID, tail *forward.Tail) (_ forward.LogEnd, err error) {
	broker := log.Queue.BrokerName
	known := s.process(broker)
	conn := known.conn
	if !known.current() || conn.addr != tail.Addr {
		conn, _, err = s.reach(ctx, broker, log.Queue.Topic, fallbackAddr(tail.Addr, tail.AckedAt))
	}
	if err != nil || log.Server != 0 && log.Server != shortHash(conn.addr) {
		return forward.LogEnd{}, cmp.Or(err, errNotRouted)
	}
	if known.boot == 0 { // else only a cursor shows whether the process is the same
		conn.setProcess(broker, 0)
	}
	return conn.readEnd(ctx, log.Queue, tail)
}

// readEnd asks for the maximum offset of a queue.
func (c *brokerConn) readEnd(ctx context.Context, q protocol.MessageQueue, tail *forward.Tail) (forward.LogEnd, error) {
	epoch, moved := c.epoch(), false
	dispatched := settled(tail) // a send may have come since the pass chose the queue
	end, known, err := c.askOffset(ctx, endRequest(q))
	if known && end == 0 {
		moved, err = c.topicMoved(ctx, q)
	}
	if !known || moved || err != nil || !dispatched {
		end = tail.End
	}
	stated := c.logEnd(ctx, q, tail, end)
	stated.Epoch, stated.Moved = epoch, moved
	return stated, err
}

// topicMoved reports whether the topic of q has been deleted on this broker and is not routed to it. Apache
// states 0 as the end of such a queue, as it does for one that has lost everything.
func (c *brokerConn) topicMoved(ctx context.Context, q protocol.MessageQueue) (bool, error) {
	if _, routed, _ := c.s.reach(ctx, q.BrokerName, q.Topic, ""); routed {
		return false, nil
	}
	req := queueRequest(q, protocol.GetTopicStatsInfo, &protocol.TopicRequest{Topic: q.Topic})
	resp, err := c.await(ctx, c.start(ctx, req))
	return err == nil && resp.ResponseCode() == protocol.TopicNotExist, err
}

// logEnd completes the broker's statement that a queue ends at end. If that is before its tail, it asks which
// messages were stored after the last acknowledgement, and puts the other queues in doubt.
func (c *brokerConn) logEnd(ctx context.Context, q protocol.MessageQueue, tail *forward.Tail, end int64) forward.LogEnd {
	stated, lost := forward.LogEnd{End: end}, end < tail.End
	if lost {
		stated.Refilled = c.refilled(ctx, q, tail, end)
		c.losses.Add(1)
		c.doubt()
	}
	stated.Contact = forward.Contact{Addr: c.addr, Epoch: c.epoch(), Connection: c.period()}
	return stated
}

// refilled returns forward.LogEnd.Refilled.
func (c *brokerConn) refilled(ctx context.Context, q protocol.MessageQueue, tail *forward.Tail, end int64) int64 {
	if end == 0 || !clock.IsSet(tail.AckedAt) {
		return 0
	}
	h := protocol.SearchOffsetRequest{Topic: q.Topic, QueueID: q.QueueID, Timestamp: tail.AckedAt.UnixMilli() + 1}
	first, known, _ := c.askOffset(ctx, queueRequest(q, protocol.SearchOffsetByTimestamp, &h))
	if !known {
		return 0
	}
	return end - first
}

// checkQueue looks for a loss before a send can hide it. short means that the queue lacks messages from an offset on, for which
// dispatchLag may be the reason.
func (p *plainSend) checkQueue() (from int64, short bool, err error) {
	ledger := p.s.Ledger()
	tail := ledger.Tails().Get(p.log)
	if tail.End == 0 || tail.Connection != 0 && tail.Connection == p.conn.period() {
		return 0, false, nil
	}
	if settled(&tail) {
		stated, err := p.conn.readEnd(p.ctx, p.target, &tail)
		if err == nil {
			ledger.Observe(p.log, &tail, stated)
		}
		return 0, false, err
	}
	end, known, err := p.conn.askOffset(p.ctx, endRequest(p.target))
	if known && end < tail.End {
		return min(end, end-p.conn.refilled(p.ctx, p.target, &tail, end)), true, nil
	}
	if err == nil {
		ledger.Observe(p.log, &tail, p.conn.logEnd(p.ctx, p.target, &tail, tail.End))
	}
	return 0, false, err
}

// recordOffset tells the core the offset at which ms were stored. It returns ErrRestart if the source must go back.
func (p *plainSend) recordOffset(resp *protocol.Command, ms []message.Message, before *forward.Tail) error {
	var h protocol.SendMessageResponse
	// A message that must be sent singly may be stored in another queue, such as that of the timers.
	if p.req.single || resp.DecodeHeader(&h) != nil || h.QueueID != p.target.QueueID || h.QueueOffset < 0 || h.QueueOffset > math.MaxInt64/2 {
		return nil
	}
	return p.state.StoredInQueue(p.log, before, p.conn.logEnd(p.ctx, p.target, before, h.QueueOffset), ms)
}

// A tailProbe makes the keep-alives of a session look for losses, because the server may be a proxy whose broker
// has restarted. They alternate between the queue that was written last, and all queues in turn.
type tailProbe struct {
	conn   *brokerConn
	off    bool // the server is no proxy, or does not state offsets
	inTurn bool
}

// ask requests the end of one queue, and has all audited if that has lost its tail. asked is false if there is none.
func (p *tailProbe) ask(ctx context.Context) (asked bool, err error) {
	c, tails := p.conn, p.conn.s.Ledger().Tails()
	logs := tails.Select(func(_ forward.LogID, t *forward.Tail) bool {
		return !p.off && settled(t) && !t.Moved && c.inEpoch(t.Epoch)
	})
	if len(logs) == 0 {
		return false, nil
	}
	log := logs[0]
	if !p.inTurn {
		log = slices.MaxFunc(logs, func(a, b forward.LogID) int { return tails.Get(a).AckedAt.Compare(tails.Get(b).AckedAt) })
	}
	p.inTurn = !p.inTurn
	q, tail := log.Queue, tails.Ask(log)
	resp, err := c.s.client.Call(ctx, c.addr, endRequest(q))
	if err != nil {
		return true, err
	}
	switch end, known := offsetIn(resp); {
	case known && end < tail.End:
		c.doubt()
	case resp.ResponseCode() == protocol.NoPermission:
		p.off = true
		return false, nil // a heartbeat tells whether the credentials are the cause
	}
	return true, nil
}

func shortHash(text string) uint32 { return max(uint32(xxhash.Sum64String(text)), 1) }

func (s *Driver) destinationOf(q protocol.MessageQueue) uint32 {
	return shortHash(fmt.Sprint(s.cluster, " ", q.Topic, " ", q.BrokerName, " ", q.QueueID))
}

// logOf returns the id of a queue at a broker that has rejected a request for a cursor.
func (c *brokerConn) logOf(q protocol.MessageQueue) forward.LogID {
	key := forward.LogID{Queue: q, Destination: c.s.destinationOf(q)}
	if !c.apache.Load() {
		key.Server = shortHash(c.addr)
	}
	return key
}
