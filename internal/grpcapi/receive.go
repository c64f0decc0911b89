package grpcapi

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/timestamppb"

	"github.com/sluicemq/sluice/internal/errcode"
	"github.com/sluicemq/sluice/internal/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/lookup"
	"github.com/sluicemq/sluice/internal/membudget"
	"github.com/sluicemq/sluice/internal/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const (
	maxBatch    = 32 // messages of one pop
	defaultPoll = 20 * time.Second
	maxPoll     = time.Minute
	// notifyWait bounds one wait at a broker. A broker notifies one consumer at a time, which may have left.
	notifyWait = 5 * time.Second
	// maxPops is how many pops at one broker may lack a lease. Their size is known only from the response.
	maxPops = 3
	// maxInflated is how many bytes of one pop are decompressed at once. The rest is, one body at a time.
	maxInflated = 1 << 20
)

var errNoMessage = failf(rmqv2.Code_MESSAGE_NOT_FOUND, "no new message")

// A receiver serves one ReceiveMessage. It pops without waiting, and waits for the broker's notification in between.
// So a long poll holds no memory, and takes no messages after its client has left.
type receiver struct {
	*call
	request   *rmqv2.ReceiveMessageRequest
	topic     string
	filter    protocol.SubscriptionData
	pop       protocol.PopMessageRequest
	invisible time.Duration
	output    membudget.Lease
	queued    int // bytes of the response

	// Of the last pop.
	broker   *lookup.Broker
	received []received
}

type received struct {
	delivery
	message message.Message
	earlier int32 // deliveries by ordered pops
}

func (c *call) receive() error {
	r := &receiver{call: c, request: new(rmqv2.ReceiveMessageRequest), output: c.o.Budget.Lease(membudget.Output)}
	defer r.output.Release()
	if err := c.read(r.request); err != nil {
		return err
	}
	c.memory.Release() // others must not wait for a long poll
	err := r.prepare()
	if err == nil {
		err = r.poll()
	}
	if err = r.respond(statusOf(err)); err != nil {
		r.releaseAll() // SDKs discard a broken response as a whole
	}
	return err
}

// respond sends the status and the messages. The last send returns when nearly all of them have left.
func (r *receiver) respond(status *rmqv2.Status) error {
	err := r.write(&rmqv2.ReceiveMessageResponse{Content: &rmqv2.ReceiveMessageResponse_Status{Status: status}})
	for i := 0; err == nil && i < len(r.received); i++ {
		err = r.deliver(&r.received[i])
	}
	if err != nil {
		return err
	}
	return r.write(&rmqv2.ReceiveMessageResponse{Content: &rmqv2.ReceiveMessageResponse_DeliveryTimestamp{DeliveryTimestamp: timestamppb.Now()}})
}

// write queues a part of the response, once most of the earlier ones have left.
func (r *receiver) write(part *rmqv2.ReceiveMessageResponse) error {
	if r.queued >= streamWindow/2 { // until then it does not wait
		defer r.output.WatchOutput(r.evict, r.conn.written.Load).Stop()
	}
	r.queued += part.SizeVT()
	return r.stream.SendMsg(part)
}

// prepare translates the request.
func (r *receiver) prepare() error {
	req := r.request
	r.topic, r.invisible = req.GetMessageQueue().GetTopic().GetName(), req.InvisibleDuration.AsDuration()
	if req.AutoRenew {
		if r.invisible = renewedInvisible; r.session.renewals.full() {
			return failf(rmqv2.Code_TOO_MANY_REQUESTS, "the client has %d messages that it has not acknowledged, as many as it may", maxRenewals)
		}
	}
	r.filter = subscriptionOf(r.topic, req.FilterExpression)
	r.pop = protocol.PopMessageRequest{
		ConsumerGroup: []byte(req.GetGroup().GetName()), Topic: []byte(r.topic), MaxMsgNums: min(req.BatchSize, maxBatch),
		InvisibleTime: r.invisible.Milliseconds(), InitMode: protocol.PopFromLast,
		ExpressionType: []byte(r.filter.ExpressionType), Expression: []byte(r.filter.SubString), AttemptID: []byte(req.GetAttemptId()),
	}
	return errors.Join(checkGroup(req.GetGroup().GetName()), checkInvisible(r.invisible, time.Millisecond))
}

// pollEnd returns when the client wants to hear that there is no message.
func (r *receiver) pollEnd() time.Time {
	wait := defaultPoll
	if asked := r.request.LongPollingTimeout; asked != nil {
		wait = min(asked.AsDuration(), maxPoll)
	}
	if deadline, limited := r.ctx.Deadline(); limited {
		left := time.Until(deadline)
		wait = min(wait, left-min(left/4, time.Second))
	}
	return time.Now().Add(wait)
}

// poll pops until there are messages or the time is over.
func (r *receiver) poll() error {
	end := r.pollEnd()
	for empty := 0; ; {
		err := r.session.withRoute(r.ctx, r.topic, r.popOnce)
		if err == nil {
			r.session.member.noteReceive(r.request.Group.Name, &r.filter)
		}
		switch {
		case len(r.received) > 0:
			return nil
		case err != nil && !errors.Is(err, errTopicPending):
			return err
		case !time.Now().Before(end):
			return errNoMessage
		}
		found, err := r.wait(min(time.Until(end), notifyWait), err != nil, empty)
		if err != nil {
			return err
		}
		if empty++; !found {
			empty = 0
		}
	}
}

// errTopicPending means that the first message will create the topic.
var errTopicPending = errors.New("the topic does not exist yet")

// wait returns after at most d, and earlier with true if the broker has a message. empty is how many of its last
// notifications have led to none, as happens when a filter rejects them.
func (r *receiver) wait(d time.Duration, topicPending bool, empty int) (found bool, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, d+remoting.DefaultCallTimeout)
	defer cancel()
	defer context.AfterFunc(r.stopping, cancel)()
	defer context.AfterFunc(r.session.terminated, cancel)()
	switch {
	case topicPending:
		wake.Sleep(ctx, min(d, 250*time.Millisecond))
	case d < 100*time.Millisecond: // a broker responds 50 ms early
		wake.Sleep(ctx, d)
	case empty < 4 || wake.Sleep(ctx, 10*time.Millisecond):
		found, err = r.awaitNotification(ctx, d)
	}
	if r.ctx.Err() != nil || r.stopping.Err() != nil || r.session.terminated.Err() != nil {
		return false, errNoMessage
	}
	if mayHaveMoved(err) { // the next pop finds the new master, or reports the failure
		r.session.routes.invalidate(r.topic)
		wake.Sleep(ctx, min(d, 100*time.Millisecond))
		return false, nil
	}
	return found, err
}

func (r *receiver) awaitNotification(ctx context.Context, d time.Duration) (found bool, err error) {
	resp, err := r.session.request(ctx, r.broker.Address, protocol.Notification, &protocol.NotificationRequest{
		ConsumerGroup: r.pop.ConsumerGroup, Topic: r.pop.Topic, QueueID: r.pop.QueueID, Order: r.pop.Order, AttemptID: r.pop.AttemptID,
		PollTime: d.Milliseconds(), BornTime: time.Now().UnixMilli(),
	}, nil)
	var notice protocol.NotificationResponse
	if err == nil {
		err = resp.DecodeHeader(&notice)
	}
	if notice.PollingFull {
		err = failf(rmqv2.Code_TOO_MANY_REQUESTS, "too many consumers wait at the broker %s", r.broker.Name)
	}
	return notice.HasMsg, err
}

// selectQueues sets where the next pop goes. Only a push consumer of a FIFO group reads a single queue: it has
// one receive open for each. The others would wait at an empty queue while the next has messages.
func (r *receiver) selectQueues(route *route) (*protocol.SubscriptionGroupConfig, error) {
	asked := r.request.GetMessageQueue()
	if r.broker = route.readable(asked.GetBroker().GetName(), rand.Uint32()); r.broker == nil {
		return nil, errNotReadable(route.Topic)
	}
	if r.broker.Address == "" {
		return nil, errNoMaster(r.broker.Name, route.Topic)
	}
	group, err := r.session.groupAt(r.ctx, r.request.GetGroup().GetName(), r.broker.Address)
	if err != nil {
		return nil, err
	}
	r.pop.Order, r.pop.QueueID, r.pop.BornTime = group.ConsumeMessageOrderly, protocol.AnyQueue, time.Now().UnixMilli()
	if r.pop.Order && r.request.AutoRenew && asked.GetId() >= 0 && asked.GetId() < r.broker.Read {
		r.pop.QueueID = asked.GetId()
	}
	return group, nil
}

// popOnce fills r.received with the messages that are there now.
func (r *receiver) popOnce(route *route) error {
	group, err := r.selectQueues(route)
	if err != nil {
		return err
	}
	slots, known := r.popSlots.Load(r.broker.Address)
	if !known {
		slots, _ = r.popSlots.LoadOrStore(r.broker.Address, make(chan struct{}, maxPops))
	}
	select {
	case slots.(chan struct{}) <- struct{}{}:
		defer func() { <-slots.(chan struct{}) }()
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
	// The response is awaited even if the client leaves, so that its messages can be released.
	ctx, cancel := context.WithTimeout(r.session.ctx, requestTimeout)
	defer cancel()
	visible := time.Now().Add(r.invisible).UnixMilli()
	resp, err := r.session.request(ctx, r.broker.Address, protocol.PopMessage, &r.pop, nil)
	switch {
	case errcode.Is(err, protocol.PollingTimeout, protocol.PullNotFound):
		return nil
	case errcode.Is(err, protocol.TopicNotExist) && route.pending:
		return errTopicPending
	case err != nil:
		return err
	}
	if err := r.decode(resp, visible); err != nil {
		r.received = nil
		return err
	}
	r.dropExhausted(ctx, maxAttempts(group))
	if size := len(resp.Body) + r.inflate(); size > membudget.Allowance && len(r.received) > 0 {
		_ = r.output.Acquire(r.ctx, size) // it fails if the client has gone, which deliver notices
	}
	return nil
}

// decode fills r.received from the response to a pop.
func (r *receiver) decode(resp *protocol.Command, visible int64) error {
	info, err := newPopInfo(resp)
	if err != nil {
		return err
	}
	r.received = make([]received, 0, r.pop.MaxMsgNums)
	var failed error
	err = message.EachRecord(resp.Body, func(record []byte) bool {
		next := received{delivery: delivery{topic: r.topic, group: r.request.Group.Name, visible: visible}}
		m := &next.message
		if failed = message.Decode(record, m); failed != nil {
			return false
		}
		carried, _ := message.Property(m.Properties, message.PropertyPopCheckPoint)
		next.PopHandle, next.earlier, failed = info.handleOf(r.broker.Name, m.QueueID, m.QueueOffset, carried)
		next.logOffset, m.ReconsumeTimes = m.PhysicalOffset, m.ReconsumeTimes+next.earlier
		r.received = append(r.received, next)
		return failed == nil
	})
	return errors.Join(err, failed)
}

// dropExhausted makes dead letters of the messages that a FIFO group has had too often, which would block their
// queue. The broker does that for other groups. A message that cannot be moved is delivered once more.
func (r *receiver) dropExhausted(ctx context.Context, attempts int32) {
	kept := r.received[:0]
	for _, next := range r.received {
		if next.earlier < attempts || r.session.deadLetter(ctx, &next.delivery, next.message.ID()) != nil {
			kept = append(kept, next)
		}
	}
	r.received = kept
}

// inflate decompresses the first bodies, and returns the bytes that the response needs beside the pop's own.
func (r *receiver) inflate() int {
	inflated, largest := 0, 0
	for i := range r.received {
		m := &r.received[i].message
		switch {
		case m.SysFlag&message.Compressed == 0:
		case inflated < maxInflated && decompress(m, maxInflated-inflated):
			inflated += len(m.Body)
		default:
			inflated, largest = maxInflated, max(largest, 2*r.o.maxPlain())
		}
		largest = max(largest, len(m.Body)) // for its encoded form
	}
	return inflated + largest
}

// deliver sends one message.
func (r *receiver) deliver(next *received) error {
	m := next.message // a plain body is dropped after the write
	decompress(&m, r.o.maxPlain())
	if err := r.ctx.Err(); err != nil {
		return err
	}
	handle, delivered := next.handle(), fromStored(&m, r.request.MessageQueue.Topic)
	delivered.SystemProperties.ReceiptHandle = &handle
	if r.request.AutoRenew {
		r.session.startRenewing(handle, &next.delivery)
	}
	return r.write(&rmqv2.ReceiveMessageResponse{Content: &rmqv2.ReceiveMessageResponse_Message{Message: delivered}})
}

// releaseAll makes the messages of a response that has failed visible again.
func (r *receiver) releaseAll() {
	r.output.Release()
	ctx, cancel := context.WithTimeout(r.session.ctx, remoting.DefaultCallTimeout)
	defer cancel()
	for i := range r.received {
		d := &r.received[i].delivery
		if entry := r.session.renewals.find(d.handle()); entry != nil {
			r.session.renewals.remove(entry)
		}
		r.session.release(ctx, d)
	}
}
