package grpcapi

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// avoidBroker is how long messages without a group go to other brokers after one has failed.
const avoidBroker = 10 * time.Second

// send stores the messages of a request in one queue, all or none.
func (c *call) send(req *rmqv2.SendMessageRequest) (*rmqv2.SendMessageResponse, error) {
	h, body, err := c.sendRequest(req.Messages)
	if err != nil {
		return nil, err
	}
	s, first, topic := c.session, req.Messages[0].SystemProperties, string(h.Topic)
	kind, code := typeOf(first), protocol.SendMessageV2
	if h.Batch {
		code = protocol.SendBatchMessage
	}
	var stored protocol.SendMessageResponse
	var target *lookup.Broker
	s.recheckPending(topic)
	err = s.withRoute(c.ctx, topic, func(r *route) error {
		if r.kind != rmqv2.MessageType_MESSAGE_TYPE_UNSPECIFIED && r.kind != kind {
			return failf(rmqv2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE, "the topic %s has the type %v, and the message the type %v", topic, r.kind, kind)
		}
		queue, err := s.selectQueue(r, first.GetMessageGroup())
		if err != nil {
			return err
		}
		target = r.Broker(queue.BrokerName)
		if kind == rmqv2.MessageType_TRANSACTION {
			s.addTransactionTopic(c.ctx, topic)
		}
		h.QueueID, h.DefaultTopicQueueNums = queue.QueueID, target.Write
		resp, err := s.request(c.ctx, target.Address, code, (*protocol.SendMessageRequestV2)(h), body)
		if mayHaveMoved(err) {
			s.failed.Store(target.Name, time.Now().Add(avoidBroker))
		}
		if err != nil {
			return fmt.Errorf("cannot send to the broker %s: %w", target.Name, err)
		}
		return resp.DecodeHeader(&stored)
	})
	if err != nil {
		return nil, err
	}
	resp := &rmqv2.SendMessageResponse{Status: statusOK}
	for i, m := range req.Messages {
		resp.Entries = append(resp.Entries, &rmqv2.SendResultEntry{
			Status: statusOK, MessageId: text(m.SystemProperties.MessageId), Offset: stored.QueueOffset + int64(i), RecallHandle: stored.RecallHandle,
		})
	}
	if kind == rmqv2.MessageType_TRANSACTION {
		_, logOffset, err := message.ParseOffsetID(stored.MsgID)
		if err != nil {
			return nil, err
		}
		resp.Entries[0].TransactionId = transactionID{target.Name, stored.QueueOffset, logOffset}.String()
	}
	return resp, nil
}

// sendRequest returns the remoting request for some messages, without its queue.
func (c *call) sendRequest(messages []*rmqv2.Message) (h *protocol.SendMessageRequest, body []byte, err error) {
	if len(messages) == 0 {
		return nil, nil, failf(rmqv2.Code_MESSAGE_CORRUPTED, "the request has no message")
	}
	first, err := toStored(messages[0], c.o.MaxMessage)
	if err != nil {
		return nil, nil, err
	}
	h = &protocol.SendMessageRequest{
		ProducerGroup: []byte(producerGroup(first.Topic)), Topic: []byte(first.Topic), DefaultTopic: []byte(message.TopicAutoCreate),
		SysFlag: int32(first.SysFlag), BornTimestamp: first.BornTimestamp, Batch: len(messages) > 1,
	}
	if !h.Batch {
		h.Properties = first.Properties
		return h, first.Body, nil
	}
	for i, m := range messages {
		stored := first
		if i > 0 {
			if stored, err = toStored(m, c.o.MaxMessage); err != nil {
				return nil, nil, err
			}
		}
		kind, group := typeOf(m.SystemProperties), m.SystemProperties.GetMessageGroup()
		switch {
		case kind != rmqv2.MessageType_NORMAL && kind != rmqv2.MessageType_FIFO:
			return nil, nil, failf(rmqv2.Code_MESSAGE_CORRUPTED, "a message of the type %v must be sent alone", kind)
		case stored.Topic != first.Topic || group != first.OrderingKey():
			return nil, nil, failf(rmqv2.Code_MESSAGE_CORRUPTED, "the messages of one request must have the same topic and message group")
		}
		if body, err = message.AppendBatchEntry(body, stored); err != nil {
			return nil, nil, failf(rmqv2.Code_MESSAGE_CORRUPTED, "%v", err)
		}
		if len(body) > c.o.MaxMessage {
			return nil, nil, failf(rmqv2.Code_MESSAGE_BODY_TOO_LARGE, "the messages together are over the limit of %d bytes", c.o.MaxMessage)
		}
	}
	return h, body, nil
}

// selectQueue returns the queue of a message group, and fails while that has no master. Messages without a group
// take the queues that have one in turn.
func (s *session) selectQueue(r *route, group string) (q protocol.MessageQueue, err error) {
	if len(r.queues) == 0 {
		return q, failf(rmqv2.Code_FORBIDDEN, "the topic %s has no writable queue", r.Topic)
	}
	if group != "" {
		q = r.queues.OfKey([]byte(group))
	} else {
		q = s.nextQueue(r)
	}
	if q.BrokerName == "" { // the route does not say which broker without a master leads a logical queue
		var names []string
		for _, b := range r.Brokers {
			if b.Address == "" {
				names = append(names, b.Name)
			}
		}
		return q, failf(rmqv2.Code_HA_NOT_AVAILABLE, "the broker %s is away, or has no master that serves the topic %s",
			cmp.Or(strings.Join(names, " or "), "that leads the queue"), r.Topic)
	}
	_, err = r.master(q.BrokerName)
	return q, err
}

// nextQueue returns the next queue that has a master, if possible one that has not failed lately. Without any, it returns the first.
func (s *session) nextQueue(r *route) protocol.MessageQueue {
	q, turn := r.queues[0], s.sends.Add(1)
	for i := range uint32(len(r.queues)) {
		next := r.queues[(turn+i)%uint32(len(r.queues))]
		if b := r.Broker(next.BrokerName); b.Address != "" && !s.avoids(b) {
			s.sends.Add(i) // or this queue would get the turns of all that were skipped
			return next
		} else if b.Address != "" {
			q = next
		}
	}
	return q
}

func (s *session) avoids(b *lookup.Broker) bool {
	until, failed := s.failed.Load(b.Name)
	return failed && time.Now().Before(until.(time.Time))
}

// recall takes a delayed message back.
func (c *call) recall(req *rmqv2.RecallMessageRequest) (*rmqv2.RecallMessageResponse, error) {
	if c.o.Sidecar {
		return nil, failf(rmqv2.Code_NOT_IMPLEMENTED, "a sidecar cannot recall a message, because it may have been forwarded")
	}
	handle, err := message.ParseRecallHandle(req.RecallHandle)
	if err != nil {
		return nil, failf(rmqv2.Code_BAD_REQUEST, "%v", err)
	}
	topic := req.GetTopic().GetName()
	_, err = c.session.requestAt(c.ctx, topic, handle.Broker, protocol.RecallMessage,
		&protocol.RecallMessageRequest{ProducerGroup: producerGroup(topic), Topic: topic, RecallHandle: req.RecallHandle})
	if err != nil {
		return nil, err
	}
	return &rmqv2.RecallMessageResponse{Status: statusOK, MessageId: text(handle.UniqueKey)}, nil
}
