package consume

import (
	"context"
	"math"
	"time"

	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

const (
	// MaxWaitDuringMove is the longest long poll at the end of a queue whose move has not decided the next offset yet.
	MaxWaitDuringMove = time.Second
	// maxForwardedPulls bounds the responses from other brokers that one connection keeps in memory.
	maxForwardedPulls = 8
)

// A logicalPull is the position of a pull in a logical queue.
type logicalPull struct {
	logicalQueue
	requested int64 // the logical offset
	item      *mappingItem
	next      *mappingItem // nil if item is the newest
	end       int64        // the physical offset that item cannot pass
}

// mapPull rewrites the header of a pull from a logical queue for the item that holds its offset.
func mapPull(mapping *topics.Mapping, h *protocol.PullMessageRequest) (*logicalPull, error) {
	queue, err := logicalQueueOf(mapping, h.QueueID)
	if err != nil {
		return nil, err
	}
	i := queue.find(h.QueueOffset)
	l := &logicalPull{logicalQueue: queue, requested: h.QueueOffset, item: &queue.items[i], end: math.MaxInt64}
	h.QueueID, h.QueueOffset = l.item.QueueID, l.item.Physical(h.QueueOffset)
	if h.CommitOffset >= l.item.LogicOffset && queue.find(h.CommitOffset) == i {
		h.CommitOffset = l.item.Physical(h.CommitOffset)
	} else { // consumers also commit with 15
		h.SysFlag, h.CommitOffset = h.SysFlag&^protocol.PullCommitOffset, -1
	}
	if i+1 < len(queue.items) {
		l.next = &queue.items[i+1]
		l.end = l.item.Physical(l.next.LogicOffset)
		if l.item.EndOffset > l.item.StartOffset {
			l.end = l.item.EndOffset
		}
		h.MaxMsgNums, h.SuspendTimeoutMillis = int32(min(int64(h.MaxMsgNums), max(l.end-h.QueueOffset, 1))), 0
	} else if queue.moving {
		h.SuspendTimeoutMillis = min(h.SuspendTimeoutMillis, MaxWaitDuringMove.Milliseconds())
	}
	return l, nil
}

// translate returns the code and the logical offsets of the response for a physical result.
func (l *logicalPull) translate(physicalCode int32, r spool.ReadResult) (int32, spool.ReadResult) {
	code, from := protocol.ResponseCode(physicalCode), l.item.Physical(l.requested)
	logical := spool.ReadResult{
		Next: l.item.Logical(min(r.Next, l.end)), Min: l.item.Logical(r.Min), Max: max(l.item.Logical(r.Max), l.newest().LogicOffset),
	}
	moved := code == protocol.PullOffsetMoved
	atEnd := l.requested >= l.item.LogicOffset && from >= min(r.Max, l.end) && (code == protocol.PullNotFound || moved && r.Next >= r.Max) // a reset moves to an earlier offset
	switch {
	case atEnd && l.next != nil:
		code, logical.Next = protocol.PullRetryImmediately, l.next.LogicOffset
	case moved && from < r.Min && l.item != &l.items[0]: // the consumer has missed nothing of the earlier items
		code = protocol.PullRetryImmediately
	}
	return int32(code), logical
}

// respondUnlessLocal responds to a logical pull that reads no queue of this broker, and reports whether it was one.
func (s *pullStream) respondUnlessLocal(q *pull, w *remoting.Writer) bool {
	l, start := q.logical, spool.ReadResult{Next: q.offset, Min: q.offset, Max: q.offset}
	switch {
	case l.requested < l.item.LogicOffset:
		w.Buf = appendPullResponse(w.Buf, q, int32(protocol.PullOffsetMoved), "OFFSET_TOO_SMALL", start)
	case q.offset >= l.end:
		w.Buf = appendPullResponse(w.Buf, q, int32(protocol.PullNotFound), "OFFSET_OVERFLOW_ONE", start)
	case l.isLocal(l.item):
		return false
	default:
		if err := s.forwardPull(*q); err != nil {
			w.Buf = appendPullResponse(w.Buf, q, int32(err.Code), err.Remark, start)
		}
	}
	return true
}

// forwardPull passes the current pull on to the broker of its item, and responds later.
func (s *pullStream) forwardPull(q pull) *protocol.Error {
	topic, conn := q.logical.mapping.Topic, s.polls.conn
	if q.permit.Selective(topic) { // the other broker would apply this broker's rights, not the consumer's
		return protocol.Errorf(protocol.NoPermission, "a client that may read only some messages of static topic %s cannot read those on broker %s", topic, q.logical.item.BrokerName)
	}
	h := s.header
	if h.SysFlag&protocol.PullSubscription == 0 { // the other broker may have had no heartbeat
		wanted, err := s.heartbeatFilter(&h, q.group, topic)
		if err != nil {
			return protocol.AsError(err)
		}
		h.ExpressionType, h.Subscription = []byte(wanted.Type), []byte(wanted.Expression)
	}
	h.SysFlag = h.SysFlag&^(protocol.PullSuspend|protocol.PullCommitOffset) | protocol.PullSubscription
	h.CommitOffset, h.BrokerName = 0, []byte(q.logical.item.BrokerName)
	req := protocol.NewRequest(protocol.PullMessage, &h, nil)
	if s.forwarding == nil {
		s.forwarding = make(chan struct{}, maxForwardedPulls)
	}
	if !conn.Go(func(ctx context.Context) {
		if !s.relayPull(ctx, &q, req) {
			return
		}
		// The move will soon continue the queue. A response at once would make the consumer spin.
		wake.Sleep(ctx, q.wait)
		q.wait = 0
		s.relayPull(ctx, &q, req)
	}) {
		return errTooManyForwards
	}
	return nil
}

// relayPull forwards req and writes the response, unless the pull has found nothing and may wait.
func (s *pullStream) relayPull(ctx context.Context, q *pull, req *protocol.Command) (wait bool) {
	select {
	case s.forwarding <- struct{}{}:
		defer func() { <-s.forwarding }()
	case <-ctx.Done():
		return false
	}
	found := protocol.PullMessageResponse{NextBeginOffset: q.offset}
	resp, err := s.routes.Forward(ctx, q.logical.mapping.Topic, q.logical.item, req)
	if err == nil {
		switch resp.ResponseCode() {
		case protocol.Success, protocol.PullNotFound, protocol.PullRetryImmediately, protocol.PullOffsetMoved:
			err = resp.DecodeHeader(&found)
		default:
			err = forwardedError(q.logical.item, resp)
		}
	}
	if err != nil {
		e := protocol.AsError(err)
		resp = protocol.NewResponse(e.Code, e.Remark, nil, nil)
	}
	if resp.ResponseCode() == protocol.PullNotFound && q.wait > 0 {
		return true
	}
	result := spool.ReadResult{Next: found.NextBeginOffset, Min: found.MinOffset, Max: found.MaxOffset}
	_ = s.polls.conn.WriteSized(len(resp.Body)+maxPullHeaderBytes, func(dst []byte) []byte { // fails only if the client has gone
		f := beginPullResponse(dst, q, resp.Code, resp.Remark, result)
		return f.End(append(f.BeginBody(), resp.Body...))
	})
	return false
}
