package grpcapi

import (
	"context"
	"errors"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/timestamppb"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const (
	// unleased is the invisible time of a push consumer's messages at a broker that has no leases; see popext.Client.
	unleased = 5 * time.Minute
	// maxInflated is how many bytes of one pop are decompressed at once. The rest is, one body at a time.
	maxInflated = 1 << 20
)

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

	subscription *subscription
	first        string   // the broker to look at first
	empty        []source // where the last look has found no message
	received     []popclient.Received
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
	if r.request.AutoRenew && len(r.received) > 0 {
		c.session.breaks.watch(c.conn)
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
		r.invisible = unleased
	}
	r.first = req.GetMessageQueue().GetBroker().GetName()
	r.filter = subscriptionOf(r.topic, req.FilterExpression)
	r.pop = protocol.PopMessageRequest{
		ConsumerGroup: []byte(req.GetGroup().GetName()), Topic: []byte(r.topic), MaxMsgNums: min(req.BatchSize, popclient.MaxBatch),
		InvisibleTime: r.invisible.Milliseconds(), InitMode: protocol.PopFromLast,
		ExpressionType: []byte(r.filter.ExpressionType), Expression: []byte(r.filter.SubString), AttemptID: []byte(req.GetAttemptId()),
	}
	return errors.Join(checkGroup(req.GetGroup().GetName()), checkInvisible(r.invisible, time.Millisecond))
}

// popAt fills r.received with the messages that a broker has now.
func (r *receiver) popAt(from source) error {
	r.pop.Order, r.pop.QueueID, r.pop.BornTime = from.group.ConsumeMessageOrderly, from.queue, time.Now().UnixMilli()
	release, err := r.popSlots.Acquire(r.ctx, from.Address)
	if err != nil {
		return err
	}
	defer release()
	// The response is awaited even if the client leaves, so that its messages can be released.
	ctx, cancel := context.WithTimeout(r.session.ctx, requestTimeout)
	defer cancel()
	fields := []protocol.Field{r.session.ageOf(r.subscription)}
	if r.request.AutoRenew {
		fields = append(fields, r.session.leaseFields()...)
	}
	sent := time.Now()
	resp, err := r.session.request(ctx, from.Address, protocol.PopMessage, &r.pop, nil, fields...)
	switch {
	case errcode.Is(err, protocol.PollingTimeout, protocol.PullNotFound):
		return nil
	case err != nil:
		return err
	}
	if r.received, err = popclient.Decode(&r.pop, sent, from.Name, resp); err != nil {
		return err
	}
	r.received = r.session.pops().DropExhausted(ctx, from.group, r.received)
	if size := len(resp.Body) + r.inflate(); size > membudget.Allowance && len(r.received) > 0 {
		_ = r.output.Acquire(r.ctx, size) // it fails if the client has gone, which deliver notices
	}
	return nil
}

// inflate decompresses the first bodies, and returns the bytes that the response needs beside the pop's own.
func (r *receiver) inflate() int {
	inflated, largest := 0, 0
	for i := range r.received {
		m := &r.received[i].Message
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
func (r *receiver) deliver(next *popclient.Received) error {
	m := next.Message // a plain body is dropped after the write
	decompress(&m, r.o.maxPlain())
	if err := r.ctx.Err(); err != nil {
		return err
	}
	handle, delivered := next.Handle(), fromStored(&m, r.request.MessageQueue.Topic)
	delivered.SystemProperties.ReceiptHandle = &handle
	return r.write(&rmqv2.ReceiveMessageResponse{Content: &rmqv2.ReceiveMessageResponse_Message{Message: delivered}})
}

// releaseAll makes the messages of a response that has failed visible again.
func (r *receiver) releaseAll() {
	r.output.Release()
	ctx, cancel := context.WithTimeout(r.session.ctx, remoting.DefaultCallTimeout)
	defer cancel()
	r.session.pops().Release(ctx, r.received)
}
