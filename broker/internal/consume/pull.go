package consume

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/broker/filter"
	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/internal/counters"
	"github.com/sluicemq/sluice/broker/internal/live"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/broker/missed"
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/retry"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// maxPullBytes limits the records in one response, unless its first message is larger. Apache's broker has the same
// limit for records in memory.
const maxPullBytes = 256 << 10

// maxPullHeaderBytes bounds the bytes of a pull response apart from its records.
const maxPullHeaderBytes = 512

// A Puller serves pulls (11), lite pulls (361) and reads (7322), and turns those that find nothing into long polls.
type Puller struct {
	access       *access.Control
	topics       *topics.Table
	groups       *groups.Table
	clients      *clients.Table
	offsets      *offsets.Table
	filters      *filter.Filters
	visible      func(group, topic string, f spool.Filter) spool.Filter
	spool        *spool.Spool
	counters     *counters.Set
	stats        *stats.Table
	selector     *brokerSelector
	log          *slog.Logger
	live         *live.Settings
	maxWait      time.Duration // of a long poll, whatever the client requests
	maxLongPolls int64         // of all connections
	longPolls    atomic.Int64  // their current number
	history      *queueHistory
	commits      *commits
	missed       *missed.Table
	routes       *routing.Routes
	watcher      *RouteWatcher
}

// Streams returns the factory of the streams that serve the pulls of one connection each.
func (p *Puller) Streams() *remoting.StreamFactory {
	return &remoting.StreamFactory{New: func(c *remoting.Conn) remoting.Stream {
		return &pullStream{Puller: p, polls: &connPolls{Puller: p, conn: c}}
	}}
}

// A pullStream serves one connection's pulls on its reader goroutine, except those that become long polls.
type pullStream struct {
	*Puller
	polls   *connPolls
	header  protocol.PullMessageRequest
	records spool.Records
	// groupCounts caches the statistics of the last pull, which had this topic and group.
	topic, group string
	groupCounts  *stats.Group

	forwarding chan struct{} // has an element for each pull that another broker serves; nil before the first
}

// A pull is a validated request, with everything that its response needs.
type pull struct {
	groupCounts *stats.Group
	group       *groups.Group
	queue       *spool.Queue
	queues      int32 // of the topic, for reading
	offset      int64
	limit       spool.Limit
	filter      spool.Filter
	permit      access.Permit
	wait        time.Duration // how long it may be a long poll
	peer        protocol.Peer
	coding      protocol.Coding
	opaque      int32
	nextBroker  int64 // id of the broker to read from next
	measureOnly bool  // see protocol.FieldMeasure

	subscription *missed.Subscription
	epoch        protocol.Opt[queueepoch.Epoch] // the request's, until it becomes the response's
	unconsumed   int64                          // see unconsumedOf
	logical      *logicalPull                   // nil unless the topic is static; queue is then nil for another broker's item
}

// Flush implements remoting.Stream. It does nothing, because each pull gets its own response.
func (s *pullStream) Flush(*remoting.Writer) {}

// Request implements remoting.Stream. It responds to a pull, or starts a long poll.
func (s *pullStream) Request(req *protocol.Command, w *remoting.Writer) {
	p, err := s.check(req)
	if req.IsOneWay() {
		return
	}
	if err != nil {
		e := protocol.AsError(err)
		w.Buf = appendPullResponse(w.Buf, &p, int32(e.Code), e.Remark, spool.ReadResult{Next: p.offset})
		return
	}
	if p.logical != nil && s.respondUnlessLocal(&p, w) {
		return
	}
	requested := p.epoch
	if r, ok := s.redirectOf(&p, p.offset); ok {
		w.Buf = s.appendRedirect(w.Buf, &p, r)
		return
	}
	began := time.Now()
	result := s.read(&p, p.offset, &s.records)
	s.counters.ReadLatency.Add(time.Since(began), 1)
	p.subscription.Pulled(s.polls.conn.Context(), p.queue.ID(), p.offset, result)
	if result.Status == spool.OffsetTooSmall && p.subscription.HadNothing(p.queue.ID(), p.offset, result.Next) {
		result.Status = spool.NoMatchedMessage // so that a downlink reports no gap
	}
	if p.wait > 0 && result.Err == nil && shouldWait(result.Status, p.offset) && !s.renewsEpoch(&p, requested.Value) {
		s.records.Release()
		if busy := s.polls.start(&p, max(result.Next, p.offset)); busy != nil {
			w.Buf = appendPullResponse(w.Buf, &p, int32(busy.Code), busy.Remark, result)
		}
		return
	}
	w.Reserve(s.records.Bytes() + maxPullHeaderBytes)
	w.Buf = s.appendResult(w.Buf, &p, &s.records, result)
	s.records.Release()
}

// renewsEpoch reports whether the position of a pull gets an epoch that the consumer lacks. Such a pull must not
// wait, because the queue could be replaced meanwhile.
func (p *Puller) renewsEpoch(q *pull, requested queueepoch.Epoch) bool {
	p.advanceEpoch(q, q.offset, nil)
	return q.epoch.Value != requested
}

// read reads the records of a pull. It treats an offset that the queue has yet to reach as the end, because
// correcting it would rewind a consumer that has read further on another replica.
func (p *Puller) read(q *pull, offset int64, records *spool.Records) spool.ReadResult {
	result := p.readPermitted(q, offset, records)
	if offset >= result.Max && pullCode(result.Status, offset) == protocol.PullOffsetMoved && p.history.mayReach(q.queue, offset) {
		result.Status, result.Next = spool.OffsetOverflowOne, offset
	}
	return result
}

// readPermitted skips the messages that the consumer's user may not read. It fails instead if that would take a
// retry from a group that still subscribes to its topic.
func (p *Puller) readPermitted(q *pull, offset int64, records *spool.Records) spool.ReadResult {
	topic := q.queue.Topic()
	group, retries := strings.CutPrefix(topic, message.RetryPrefix)
	if !retries || group != q.group.Name || !q.permit.Selective(topic) {
		return p.spool.Read(q.queue, offset, q.limit, q.permit.Filter(topic, q.filter, nil), records)
	}
	var denied *protocol.Error
	result := p.spool.Read(q.queue, offset, q.limit, q.permit.Filter(topic, q.filter, func(properties []byte, why *protocol.Error) {
		origin, _ := message.Property(properties, message.PropertyRetryTopic)
		if members, ok := p.clients.GroupBytes([]byte(group)); ok {
			if _, wanted := members.SubscriptionBytes(origin); wanted {
				denied = why
			}
		}
	}), records)
	if denied != nil {
		records.Release()
		result.Status, result.Next, result.Err = spool.NoMatchedMessage, offset, denied
	}
	return result
}

// check decodes and validates a request. The checks have the order and the response codes of Apache's broker.
func (s *pullStream) check(req *protocol.Command) (pull, error) {
	h := &s.header
	p := pull{peer: req.Peer(), coding: req.Coding, opaque: req.Opaque}
	if err := req.DecodeHeader(h); err != nil {
		return p, err
	}
	p.offset = h.QueueOffset
	groupless := s.adaptRead(req, &p)
	if !s.live.Readable() {
		return p, protocol.Errorf(protocol.NoPermission, "the broker pulling message is forbidden (brokerPermission)")
	}
	group, err := s.groups.EnsureBytes(h.ConsumerGroup)
	if err != nil {
		return p, err
	}
	if !group.ConsumeEnable {
		return p, protocol.Errorf(protocol.NoPermission, "subscription group no permission, %s", h.ConsumerGroup)
	}
	topic, ok := s.topics.GetBytes(h.Topic)
	if !ok {
		return p, protocol.Errorf(protocol.TopicNotExist, "topic[%s] not exist, apply first please!", h.Topic)
	}
	if !topic.Readable {
		return p, protocol.Errorf(protocol.NoPermission, "the topic[%s] pulling message is forbidden", h.Topic)
	}
	local := true
	if topic.Mapping != nil && !routing.IsPhysical(req) {
		if p.logical, err = mapPull(topic.Mapping, h); err != nil {
			return p, err
		}
		p.offset, local = h.QueueOffset, p.logical.isLocal(p.logical.item)
	}
	if local && (h.QueueID < 0 || h.QueueID >= topic.ReadQueueNums) {
		return p, protocol.Errorf(protocol.InvalidParameter, "queueId[%d] is illegal, topic:[%s] topicConfig.readQueueNums:[%d]",
			h.QueueID, h.Topic, topic.ReadQueueNums)
	}
	if p.filter, err = s.filterOf(h, group, topic); err != nil {
		return p, err
	}
	if owner, _ := message.RetryGroup(topic.Name); owner == group.Name && strings.Contains(owner, "_") {
		p.filter = retry.Filter{Group: group.Name, Topic: topic.Name} // retry topics have no other filter
	}
	consumer := group.Name
	if groupless { // the user has proved no right on that group
		consumer = ""
	}
	p.filter = s.visible(consumer, topic.Name, p.filter)
	if s.groups.ReadForbidden(group.Name, topic.Name) {
		return p, protocol.Errorf(protocol.NoPermission, "the consumer group[%s] is forbidden for topic[%s]", group.Name, topic.Name)
	}
	p.group = group
	p.queues, p.permit = topic.ReadQueueNums, s.access.Permit(s.polls.conn, req, consumer)
	p.limit = spool.Limit{Messages: min(max(int(h.MaxMsgNums), 1), int(s.live.MaxPullMessages.Load())), Bytes: maxPullBytes}
	if h.SysFlag&protocol.PullSuspend != 0 {
		p.wait = time.Duration(min(max(h.SuspendTimeoutMillis, 0), s.maxWait.Milliseconds())) * time.Millisecond
	}
	if local {
		err = s.attach(&p, req, topic.Name, groupless)
	}
	return p, err
}

// attach gives a checked pull its queue, and stores the offset that it commits.
func (s *pullStream) attach(p *pull, req *protocol.Command, topic string, groupless bool) (err error) {
	h := &s.header
	p.queue, p.groupCounts = s.spool.Queue(topic, h.QueueID), s.groupStats(topic, p.group.Name)
	if !groupless {
		p.subscription = s.recordSubscription(topic, p.group.Name)
	}
	p.unconsumed = s.unconsumedOf(h, p.peer)
	if p.logical == nil { // an epoch describes one physical queue
		if p.epoch, err = queueepoch.Of(req); err != nil {
			return err
		}
	}
	if h.SysFlag&protocol.PullCommitOffset != 0 && h.CommitOffset >= 0 && !s.commits.mayBeLost(p.queue, h.CommitOffset) {
		return s.commits.store(s.polls.conn, req, p.epoch, p.group.Name, p.queue, h.CommitOffset)
	}
	return nil
}

// shouldWait reports whether a read at an offset found nothing, and a later message could change that. In a queue
// without messages, a pull can wait only at offset 0.
func shouldWait(status spool.ReadStatus, offset int64) bool {
	switch status {
	case spool.NoMatchedMessage, spool.OffsetOverflowOne, spool.OffsetFoundNull:
		return true
	case spool.NoMatchedLogicQueue, spool.NoMessageInQueue:
		return offset == 0
	}
	return false
}

// groupStats returns the statistics of a group in a topic. It looks them up only if the previous pull had others.
func (s *pullStream) groupStats(topic, group string) *stats.Group {
	if s.topic != topic || s.group != group || s.groupCounts.Gone() {
		s.topic, s.group, s.groupCounts = topic, group, s.stats.Group(topic, group)
	}
	return s.groupCounts
}

// appendResult appends the response for the result of a read, and counts it.
func (p *Puller) appendResult(dst []byte, q *pull, records *spool.Records, result spool.ReadResult) []byte {
	code := pullCode(result.Status, q.offset)
	if code == protocol.Success && q.measureOnly {
		p.advanceEpoch(q, q.offset, nil)
		return appendMeasure(dst, q, records, result)
	}
	q.groupCounts.SetPlace(q.queue.ID(), result.Next)
	q.nextBroker = p.selector.nextBroker(q.group, records)
	if result.Err != nil && code != protocol.Success {
		e := protocol.AsError(result.Err)
		return appendPullResponse(dst, q, int32(e.Code), e.Remark, result)
	}
	if code != protocol.PullOffsetMoved {
		p.advanceEpoch(q, result.Next, records)
	}
	if code == protocol.Success {
		f := beginPullResponse(dst, q, int32(code), "FOUND", result)
		head := f.BeginBody()
		frame := records.AppendTo(head)
		response := f.End(frame[:len(head)+len(RecordsFor(q.peer, frame[len(head):]))])
		if err := records.Err(); err != nil {
			// The header would make the client continue after the unreadable records.
			p.log.Error("cannot read what was pulled", "topic", q.queue.Topic(), "queue", q.queue.ID(), "offset", q.offset, "err", err)
			return appendPullResponse(dst, q, int32(protocol.SystemError), err.Error(), spool.ReadResult{Next: q.offset, Min: result.Min, Max: result.Max})
		}
		p.counters.Pulls.Add(1)
		p.counters.Pulled.Add(int64(records.Len()))
		p.counters.PulledBytes.Add(int64(records.Bytes()))
		q.groupCounts.Pulled.Add(int64(records.Len()), int64(records.Bytes()), 1)
		return response
	}
	p.counters.EmptyPulls.Add(1)
	return appendPullResponse(dst, q, int32(code), result.Status.String(), result)
}

// pullCode returns the response code for the status of a read at the requested offset.
func pullCode(status spool.ReadStatus, requested int64) protocol.ResponseCode {
	switch status {
	case spool.Found:
		return protocol.Success
	case spool.NoMatchedMessage, spool.MessageWasRemoving:
		return protocol.PullRetryImmediately
	case spool.NoMatchedLogicQueue, spool.NoMessageInQueue:
		if requested != 0 {
			return protocol.PullOffsetMoved
		}
		return protocol.PullNotFound
	case spool.OffsetOverflowOne, spool.OffsetFoundNull:
		return protocol.PullNotFound
	}
	return protocol.PullOffsetMoved
}

func beginPullResponse(dst []byte, q *pull, code int32, remark string, r spool.ReadResult) protocol.FrameWriter {
	if q.logical != nil {
		code, r = q.logical.translate(code, r)
	}
	f := protocol.BeginFrame(dst, q.coding, code, protocol.FlagResponse, q.opaque, remark)
	if q.logical != nil { // records keep their physical offsets
		f.Int("offsetDelta", q.logical.item.LogicOffset-q.logical.item.StartOffset)
	}
	f.Int("suggestWhichBrokerId", q.nextBroker)
	f.Int("nextBeginOffset", r.Next)
	f.Int("minOffset", r.Min)
	f.Int("maxOffset", r.Max)
	if q.epoch.Present {
		var text [128]byte
		f.Plain(queueepoch.Field, q.epoch.Value.Append(text[:0]))
	}
	return f
}

func appendPullResponse(dst []byte, q *pull, code int32, remark string, r spool.ReadResult) []byte {
	f := beginPullResponse(dst, q, code, remark, r)
	return f.End(f.BeginBody())
}
