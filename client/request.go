package client

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/sockets"
)

// Request sends m and returns the first reply of a consumer, Go or Java. It waits until ctx ends, or for
// ProducerOptions.Timeout if ctx has no deadline. If m was stored but no reply came, the error wraps
// ErrUnavailable and the context's error; a consumer may still handle m.
func (p *Producer) Request(ctx context.Context, m *Message) (*Message, error) {
	if err := p.checkOpen(); err != nil {
		return nil, err
	}
	ctx, cancel := withDefaultTimeout(ctx, p.o.Timeout)
	defer cancel()
	id, replies := p.c.keys.Next(), make(chan *Message, 1)
	p.c.requests.Store(id, replies)
	defer p.c.requests.Delete(id)
	p.registration.requests.Add(1)
	defer p.registration.requests.Add(-1)

	if err := p.sendRequestMessage(ctx, m, id); err != nil && len(replies) == 0 {
		return nil, err
	}
	reply, err := p.awaitReply(ctx, replies)
	if err == nil {
		err = p.unpack(reply)
	}
	if err != nil {
		return nil, fmt.Errorf("reply to a request on %s: %w", m.Topic, err)
	}
	return reply, nil
}

func (p *Producer) sendRequestMessage(ctx context.Context, m *Message, correlationID string) error {
	deadline, _ := ctx.Deadline()
	request := *m
	request.Properties = slices.Clip(m.Properties)
	request.SetProperty(message.PropertyCorrelationID, correlationID)
	request.SetProperty(message.PropertyReplyToClient, p.c.id)
	request.SetProperty(message.PropertyTTL, strconv.FormatInt(max(time.Until(deadline).Milliseconds(), 1), 10))

	// A Java consumer replies through any broker, not only the one that stores the request.
	p.registration.maintain()
	select {
	case <-p.registration.firstRound:
	default:
		wake.SleepOr(ctx, min(refreshWait, time.Until(deadline)/8), p.registration.firstRound)
	}
	hooked, after := p.beforeSend(ctx, &request)
	result, err := p.sendOne(ctx, hooked, sendMode{register: true}, new(placement))
	after(result, err)
	return err
}

func (p *Producer) awaitReply(ctx context.Context, replies <-chan *Message) (*Message, error) {
	var err error
	select {
	case reply := <-replies:
		return reply, nil
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", ErrUnavailable, ctx.Err())
	case <-p.async.ctx.Done(): // the producer has drained
		err = errProducerClosed
	}
	if len(replies) > 0 {
		return <-replies, nil
	}
	return nil, err
}

// receiveReply hands a reply that a broker pushes to the waiting Request. It acknowledges and drops a late one.
func (c *Client) receiveReply(_ context.Context, _ *remoting.Conn, req *protocol.Command, h *protocol.PushReplyMessageRequest) (*protocol.Command, error) {
	id, _ := message.Property(h.Properties, message.PropertyCorrelationID)
	if waiting, ok := c.requests.LoadAndDelete(string(id)); ok {
		reply := &Message{
			Topic: string(h.Topic), QueueID: h.QueueID, Flag: h.Flag, SysFlag: message.SysFlag(h.SysFlag),
			BornTimestamp: h.BornTimestamp, StoreTimestamp: h.StoreTimestamp, ReconsumeTimes: h.ReconsumeTimes,
			Body: slices.Clone(req.Body), Properties: slices.Clone(h.Properties),
		}
		// The hosts are informational, and stay zero if they are malformed.
		reply.BornHost, _ = netip.ParseAddrPort(h.BornHost)
		reply.StoreHost, _ = netip.ParseAddrPort(h.StoreHost)
		reply.SetProperty(message.PropertyArriveTime, strconv.FormatInt(time.Now().UnixMilli(), 10))
		waiting.(chan *Message) <- reply // it has space: LoadAndDelete lets one reply through
	}
	return protocol.NewResponse(protocol.Success, "", nil, nil), nil
}

// Reply answers a message that was sent with Request, or with Java's request. It returns nil once the
// requester's client has the reply, even if the request has timed out, and an error if that client is gone.
// Replies are not queued for later. The body cannot be empty.
func (p *Producer) Reply(ctx context.Context, request *Message, body []byte, options ...MessageOption) error {
	if err := p.checkOpen(); err != nil {
		return err
	}
	reply := NewMessage("", body, options...)
	if Alone(reply) {
		return fmt.Errorf("%w: a reply cannot be delayed", ErrMessage)
	}
	for _, name := range [...]string{message.PropertyCorrelationID, message.PropertyReplyToClient, message.PropertyCluster} {
		value, ok := request.Property(name)
		if !ok {
			return fmt.Errorf("%w: cannot reply to a message that is not a received request: it has no property %s", ErrMessage, name)
		}
		if name == message.PropertyCluster {
			reply.Topic = value + message.ReplyTopicSuffix
		} else {
			reply.SetProperty(name, value)
		}
	}
	ttl, _ := request.Property(message.PropertyTTL)
	reply.SetProperty(message.PropertyTTL, ttl)
	reply.SetProperty(message.PropertyMessageType, "reply")

	reply, after := p.beforeSend(ctx, reply)
	result, err := p.sendReply(ctx, reply, request.StoreHost)
	after(result, err)
	return err
}

// sendReply tries the broker that stored the request first, because the requester is connected to it.
func (p *Producer) sendReply(ctx context.Context, reply *Message, storeHost netip.AddrPort) (SendResult, error) {
	ctx, cancel := context.WithTimeout(ctx, p.o.Timeout)
	defer cancel()
	route, err := p.routeToWrite(ctx, reply.Topic)
	if err != nil {
		return SendResult{}, err
	}
	var masters []string
	var queues []Queue // one of each master
	for _, queue := range route.Write {
		if addr, _ := route.Master(queue.BrokerName); !slices.Contains(masters, addr) {
			masters, queues = append(masters, addr), append(queues, queue)
		}
	}
	var at placement
	if len(masters) > 1 {
		if i := sockets.IndexOf(ctx, masters, storeHost); i >= 0 {
			at = placement{route: route, queue: queues[i]}
		}
	}
	return p.sendOne(ctx, reply, sendMode{reply: true}, &at)
}
