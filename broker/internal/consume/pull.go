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
	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/broker/stats"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/rocketmq/missed"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// pullMaxBytes is the most that one pull answer holds, but for a first message
// that is larger; as Apache's for records in memory.
const pullMaxBytes = 256 << 10

// pullHeaderMax bounds the bytes of a pull response apart from its records.
const pullHeaderMax = 512

// puller answers pull requests (11) and holds those that find nothing.
type Puller struct {
	access   *access.Control
	topics   *topics.Table
	groups   *groups.Table
	clients  *clients.Table
	offsets  *offsets.Table
	filters  *filter.Filters
	visible  func(spool.Filter) spool.Filter
	spool    *spool.Spool
	counters *counters.Set
	stats    *stats.Table
	advisor  *advisor
	log      *slog.Logger
	live     *live.Settings
	maxHold  time.Duration // longest long poll, whatever a client asks
	maxHeld  int64         // most pulls that wait
	held     atomic.Int64  // pulls that wait
	history  *queueHistory
	commits  *commits
	missed   *missed.Table
	brokers  *routing.Routes
	notices  *RouteWatcher
}

func (p *Puller) Streams() *remoting.StreamFactory {
	return &remoting.StreamFactory{New: func(c *remoting.Conn) remoting.Stream {
		return &pullStream{Puller: p, room: &waitingRoom{Puller: p, conn: c}}
	}}
}

// pullStream answers one connection's pulls on its reader, but for those that have to
// wait.
type pullStream struct {
	*Puller
	room    *waitingRoom
	header  protocol.PullMessageRequest
	records spool.Records
	// counts is what the last group did with the last topic.
	topic, group string
	counts       *stats.Group

	forwarding chan struct{} // has an element for each pull that another broker serves; nil before the first
}

// pull is a checked request: everything its answer needs.
type pull struct {
	counts *stats.Group
	group  *groups.Group
	queue  *spool.Queue
	queues int32 // of the topic, for reading
	offset int64
	limit  spool.Limit
	filter spool.Filter
	permit access.Permit
	hold   time.Duration
	peer   protocol.Peer
	coding protocol.Coding
	opaque int32
	next   int64 // id of the broker to read from next

	subscription *missed.Subscription
	epoch        protocol.Opt[queueepoch.Epoch] // the request's, until it becomes the response's
	unconsumed   int64                          // see unconsumedOf
	logical      *logicalPull                   // nil unless the topic is static; queue is then nil for another broker's item
}

// Flush has nothing to do: pulls are answered one by one.
func (s *pullStream) Flush(*remoting.Writer) {}

// Request answers a pull, or holds it.
func (s *pullStream) Request(req *protocol.Command, w *remoting.Writer) {
	p, err := s.check(req)
	if req.IsOneWay() {
		return
	}
	if err != nil {
		e := protocol.AsError(err)
		w.Buf = appendPullAnswer(w.Buf, &p, int32(e.Code), e.Remark, spool.ReadResult{Next: p.offset})
		return
	}
	if p.logical != nil && s.servesElsewhere(&p, w) {
		return
	}
	asked := p.epoch
	if r, ok := s.redirectOf(&p, p.offset); ok {
		w.Buf = s.appendRedirect(w.Buf, &p, r)
		return
	}
	began := time.Now()
	result := s.read(&p, p.offset, &s.records)
	s.counters.ReadLatency.Add(time.Since(began), 1)
	p.subscription.Pulled(s.room.conn.Context(), p.queue.ID(), p.offset, result)
	if result.Status == spool.OffsetTooSmall && p.subscription.HadNothing(p.queue.ID(), p.offset, result.Next) {
		result.Status = spool.NoMatchedMessage // so that a downlink reports no gap
	}
	if p.hold > 0 && result.Err == nil && nothingYet(result.Status, p.offset) && !s.renewsEpoch(&p, asked.Value) {
		s.records.Release()
		if busy := s.room.hold(&p, max(result.Next, p.offset)); busy != nil {
			w.Buf = appendPullAnswer(w.Buf, &p, int32(busy.Code), busy.Remark, result)
		}
		return
	}
	w.Reserve(s.records.Bytes() + pullHeaderMax)
	w.Buf = s.appendResult(w.Buf, &p, &s.records, result)
	s.records.Release()
}

// renewsEpoch reports whether the position of a pull gets an epoch that the consumer lacks. Such a pull must not
// wait, because the queue could be replaced meanwhile.
func (p *Puller) renewsEpoch(q *pull, asked queueepoch.Epoch) bool {
	p.advanceEpoch(q, q.offset, nil)
	return q.epoch.Value != asked
}

// read reads for a pull. It treats an offset that the queue has yet to reach as the end, because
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

// check reads the request into a pull, with the checks and codes of Apache's
// broker in their order.
func (s *pullStream) check(req *protocol.Command) (pull, error) {
	h := &s.header
	p := pull{peer: req.Peer(), coding: req.Coding, opaque: req.Opaque}
	if err := req.DecodeHeader(h); err != nil {
		return p, err
	}
	p.offset = h.QueueOffset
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
	if p.filter, err = s.subscription(h, group, topic); err != nil {
		return p, err
	}
	p.filter = s.visible(p.filter)
	if s.groups.ReadForbidden(group.Name, topic.Name) {
		return p, protocol.Errorf(protocol.NoPermission, "the consumer group[%s] is forbidden for topic[%s]", group.Name, topic.Name)
	}
	p.group = group
	p.queues, p.permit = topic.ReadQueueNums, s.access.Permit(s.room.conn, req, group.Name)
	p.limit = spool.Limit{Messages: min(max(int(h.MaxMsgNums), 1), int(s.live.MaxPullMessages.Load())), Bytes: pullMaxBytes}
	if h.SysFlag&protocol.PullSuspend != 0 {
		p.hold = time.Duration(min(max(h.SuspendTimeoutMillis, 0), s.maxHold.Milliseconds())) * time.Millisecond
	}
	if local {
		err = s.attach(&p, req, topic.Name)
	}
	return p, err
}

// attach gives a checked pull its queue, and stores the offset that it commits.
func (s *pullStream) attach(p *pull, req *protocol.Command, topic string) (err error) {
	h := &s.header
	p.queue, p.counts = s.spool.Queue(topic, h.QueueID), s.countsOf(topic, p.group.Name)
	p.subscription = s.subscribe(topic, p.group.Name)
	p.unconsumed = s.unconsumedOf(h, p.peer)
	if p.logical == nil { // an epoch describes one physical queue
		if p.epoch, err = queueepoch.Of(req); err != nil {
			return err
		}
	}
	if h.SysFlag&protocol.PullCommitOffset != 0 && h.CommitOffset >= 0 && !s.commits.mayBeLost(p.queue, h.CommitOffset) {
		return s.commits.store(s.room.conn, req, p.epoch, p.group.Name, p.queue, h.CommitOffset)
	}
	return nil
}

// subscription finds what the consumer wants: the expression that the request
// carries, else the one that the group's heartbeats gave.
func (s *pullStream) subscription(h *protocol.PullMessageRequest, group *groups.Group, topic *topics.Topic) (spool.Filter, error) {
	if h.SysFlag&protocol.PullSubscription != 0 {
		return s.filters.For(topic.Name, h.ExpressionType, h.Subscription)
	}
	wanted, err := s.subscribed(h, group, topic.Name)
	if err != nil {
		return nil, err
	}
	f, err := s.filters.For(topic.Name, []byte(wanted.Type), []byte(wanted.Expression))
	if e := protocol.AsError(err); err != nil && e.Code == protocol.SubscriptionParseFailed {
		return nil, protocol.Errorf(protocol.FilterDataNotExist, "the consumer's filter data not exist: %s", e.Remark)
	}
	return f, err
}

// subscribed returns the expression that heartbeats gave.
func (s *pullStream) subscribed(h *protocol.PullMessageRequest, group *groups.Group, topic string) (clients.Filter, error) {
	var none clients.Filter
	members, ok := s.clients.GroupBytes(h.ConsumerGroup)
	if !ok {
		return none, protocol.Errorf(protocol.SubscriptionNotExist, "the consumer's group info not exist, group: %s", h.ConsumerGroup)
	}
	if members.MessageModel == protocol.Broadcasting && !group.ConsumeBroadcastEnable {
		return none, protocol.Errorf(protocol.NoPermission, "the consumer group[%s] can not consume by broadcast way", group.Name)
	}
	sub, ok := members.SubscriptionBytes(h.Topic)
	if !ok {
		return none, protocol.Errorf(protocol.SubscriptionNotExist, "the consumer's subscription not exist, group: %s, topic: %s", h.ConsumerGroup, h.Topic)
	}
	if sub.SubVersion < h.SubVersion {
		return none, protocol.Errorf(protocol.SubscriptionNotLatest, "the consumer's subscription not latest, group: %s, topic: %s", h.ConsumerGroup, h.Topic)
	}
	wanted := clients.Filter{Type: sub.ExpressionType, Expression: sub.SubString}
	if members.MessageModel == protocol.Broadcasting { // each member reads for itself
		if own, ok := s.clients.FilterOf(s.room.conn, group.Name, topic); ok {
			wanted = own
		}
	}
	return wanted, nil
}

// nothingYet says whether a read at an offset found nothing that a later message
// could not change, so that it is worth waiting. A queue without messages has
// no offset but 0 to wait at.
func nothingYet(status spool.ReadStatus, offset int64) bool {
	switch status {
	case spool.NoMatchedMessage, spool.OffsetOverflowOne, spool.OffsetFoundNull:
		return true
	case spool.NoMatchedLogicQueue, spool.NoMessageInQueue:
		return offset == 0
	}
	return false
}

// countsOf is at hand while one group goes on reading one topic.
func (s *pullStream) countsOf(topic, group string) *stats.Group {
	if s.topic != topic || s.group != group || s.counts.Gone() {
		s.topic, s.group, s.counts = topic, group, s.stats.Group(topic, group)
	}
	return s.counts
}

// appendResult appends the answer that a read's result calls for.
func (p *Puller) appendResult(dst []byte, q *pull, records *spool.Records, result spool.ReadResult) []byte {
	q.counts.SetPlace(q.queue.ID(), result.Next)
	code := pullCode(result.Status, q.offset)
	q.next = p.advisor.next(q.group, records)
	if result.Err != nil && code != protocol.Success {
		e := protocol.AsError(result.Err)
		return appendPullAnswer(dst, q, int32(e.Code), e.Remark, result)
	}
	if code != protocol.PullOffsetMoved {
		p.advanceEpoch(q, result.Next, records)
	}
	if code == protocol.Success {
		f := beginPullAnswer(dst, q, int32(code), "FOUND", result)
		head := f.BeginBody()
		frame := records.AppendTo(head)
		answer := f.End(frame[:len(head)+len(RecordsFor(q.peer, frame[len(head):]))])
		if err := records.Err(); err != nil {
			// The header says that the client may go on behind all of them.
			p.log.Error("cannot read what was pulled", "topic", q.queue.Topic(), "queue", q.queue.ID(), "offset", q.offset, "err", err)
			return appendPullAnswer(dst, q, int32(protocol.SystemError), err.Error(), spool.ReadResult{Next: q.offset, Min: result.Min, Max: result.Max})
		}
		p.counters.Pulls.Add(1)
		p.counters.Pulled.Add(int64(records.Len()))
		p.counters.PulledBytes.Add(int64(records.Bytes()))
		q.counts.Pulled.Add(int64(records.Len()), int64(records.Bytes()), 1)
		return answer
	}
	p.counters.EmptyPulls.Add(1)
	return appendPullAnswer(dst, q, int32(code), result.Status.String(), result)
}

// pullCode maps what a read found to the answer's code (remoting protocol, pull
// result mapping).
func pullCode(status spool.ReadStatus, asked int64) protocol.ResponseCode {
	switch status {
	case spool.Found:
		return protocol.Success
	case spool.NoMatchedMessage, spool.MessageWasRemoving:
		return protocol.PullRetryImmediately
	case spool.NoMatchedLogicQueue, spool.NoMessageInQueue:
		if asked != 0 {
			return protocol.PullOffsetMoved
		}
		return protocol.PullNotFound
	case spool.OffsetOverflowOne, spool.OffsetFoundNull:
		return protocol.PullNotFound
	}
	return protocol.PullOffsetMoved
}

func beginPullAnswer(dst []byte, q *pull, code int32, remark string, r spool.ReadResult) protocol.FrameWriter {
	if q.logical != nil {
		code, r = q.logical.translate(code, r)
	}
	f := protocol.BeginFrame(dst, q.coding, code, protocol.FlagResponse, q.opaque, remark)
	if q.logical != nil { // records keep their physical offsets
		f.Int("offsetDelta", q.logical.item.LogicOffset-q.logical.item.StartOffset)
	}
	f.Int("suggestWhichBrokerId", q.next)
	f.Int("nextBeginOffset", r.Next)
	f.Int("minOffset", r.Min)
	f.Int("maxOffset", r.Max)
	if q.epoch.Present {
		var text [128]byte
		f.Plain(queueepoch.Field, q.epoch.Value.Append(text[:0]))
	}
	return f
}

func appendPullAnswer(dst []byte, q *pull, code int32, remark string, r spool.ReadResult) []byte {
	f := beginPullAnswer(dst, q, code, remark, r)
	return f.End(f.BeginBody())
}

// subscribe records the subscription of the current pull, and returns it.
func (s *pullStream) subscribe(topic, group string) *missed.Subscription {
	h, sub := &s.header, s.missed.Subscribe(topic, group)
	kind, expression := h.ExpressionType, h.Subscription
	if members, ok := s.clients.GroupBytes(h.ConsumerGroup); ok {
		sub.SetBroadcast(members.MessageModel == protocol.Broadcasting)
		if members.MessageModel == protocol.Broadcasting {
			return nil
		}
		if declared, ok := members.SubscriptionBytes(h.Topic); ok && h.SysFlag&protocol.PullSubscription == 0 {
			kind, expression = []byte(declared.ExpressionType), []byte(declared.SubString)
		}
	}
	sub.Reading(kind, expression)
	return sub
}
