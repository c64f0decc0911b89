package client

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// This file handles the requests that brokers relay from admin tools to a consumer.

// maxStackDump bounds the goroutine dump in a consumer's running info.
const maxStackDump = 1 << 20

func (c *Client) consumerOf(group string) (*member, error) {
	if m := c.members.consumer(group); m != nil {
		return m, nil
	}
	return nil, protocol.Errorf(protocol.SystemError, "client %s has no consumer of group %.128q", c.id, group)
}

// resetOffsets moves the queues that the group's consumer reads. Brokers before 5.0, and later ones without
// useServerSideResetOffset, send this request instead of redirecting pulls.
func (c *Client) resetOffsets(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
	var header protocol.ResetOffsetRequest
	var body protocol.ResetOffsetBody
	if err := errors.Join(req.DecodeHeader(&header), protocol.Unmarshal(req.Body, &body)); err != nil {
		return nil, err
	}
	m, err := c.consumerOf(header.Group)
	if err != nil {
		return nil, err
	}
	for queue, offset := range body.OffsetTable {
		if q := m.active(queue); q != nil && offset >= 0 {
			m.cache.seek(q, offset, true)
			m.commitReset(q, offset)
		}
	}
	return protocol.NewResponse(protocol.Success, "", nil, nil), nil
}

// consumerStatus reports the offsets in one topic.
func (c *Client) consumerStatus(_ context.Context, _ *remoting.Conn, _ *protocol.Command, header *protocol.GetConsumerStatusRequest) (*protocol.Command, error) {
	m, err := c.consumerOf(header.Group)
	if err != nil {
		return nil, err
	}
	body := protocol.ConsumerStatusBody{ConsumerTable: map[string]map[Queue]int64{}, MessageQueueTable: map[Queue]int64{}}
	for _, q := range m.processQueues() {
		if q.queue.Topic == header.Topic {
			p, _ := m.cache.progress(q)
			body.MessageQueueTable[q.queue] = p.offset
		}
	}
	return protocol.NewJSONResponse(nil, body)
}

func (c *Client) runningInfo(_ context.Context, _ *remoting.Conn, _ *protocol.Command, header *protocol.GetConsumerRunningInfoRequest) (*protocol.Command, error) {
	m, err := c.consumerOf(header.ConsumerGroup)
	if err != nil {
		return nil, err
	}
	info := protocol.ConsumerRunningInfo{
		Properties: m.properties(), SubscriptionSet: m.heartbeat().SubscriptionDataSet,
		MQTable: map[Queue]protocol.ProcessQueueInfo{}, MQPopTable: map[Queue]protocol.PopProcessQueue{},
		StatusTable: map[string]protocol.ConsumeStatus{}, UserConsumerInfo: map[string]string{},
	}
	for _, q := range m.processQueues() {
		info.MQTable[q.queue] = m.queueInfo(q)
	}
	for _, sub := range m.subs {
		info.StatusTable[sub.topic] = sub.stats.status()
	}
	if header.JstackEnable {
		dump := make([]byte, maxStackDump)
		info.Jstack = string(dump[:runtime.Stack(dump, true)])
	}
	return protocol.NewJSONResponse(nil, info)
}

// properties returns the settings under the names that Apache's tools read.
func (m *member) properties() map[string]string {
	workers := 0
	if m.handler != nil {
		workers = max(m.handler.concurrency, 0)
	}
	data := m.heartbeat()
	return map[string]string{
		"PROP_NAMESERVER_ADDR":          strings.Join(m.c.names.Addrs, ";"),
		"PROP_CONSUME_TYPE":             string(m.o.consumeType),
		"PROP_CONSUMEORDERLY":           strconv.FormatBool(m.o.lockQueues),
		"PROP_THREADPOOL_CORE_SIZE":     strconv.Itoa(workers),
		"PROP_CONSUMER_START_TIMESTAMP": strconv.FormatInt(m.startedAt.UnixMilli(), 10),
		"consumerGroup":                 m.o.group,
		"messageModel":                  string(data.MessageModel),
		"consumeFromWhere":              string(data.ConsumeFromWhere),
	}
}

func (m *member) queueInfo(q *processQueue) protocol.ProcessQueueInfo {
	info := protocol.ProcessQueueInfo{Dropped: q.ctx.Err() != nil}
	if q.lease != nil {
		info.Locked, info.LastLockTimestamp = m.holdsLock(q), q.lease.endsAt().Add(-lockLease).UnixMilli()
	}
	m.cache.mu.Lock()
	defer m.cache.mu.Unlock()
	info.CommitOffset = q.offsetLocked()
	info.CachedMsgCount, info.CachedMsgSizeInMiB = int32(q.unconsumed), int32(q.bytes>>20)
	info.LastPullTimestamp, info.LastConsumeTimestamp = q.lastPull.UnixMilli(), q.lastConsume.UnixMilli()
	if n := len(q.window); n > 0 {
		info.CachedMsgMinOffset, info.CachedMsgMaxOffset = q.window[0].offset, q.window[n-1].offset
	}
	return info
}

// consumeDirectly calls the handler once with a message that an operator chose. It changes no offset.
func (c *Client) consumeDirectly(_ context.Context, _ *remoting.Conn, req *protocol.Command, header *protocol.ConsumeMessageDirectlyRequest) (*protocol.Command, error) {
	m, err := c.consumerOf(header.ConsumerGroup)
	if err != nil {
		return nil, err
	}
	if m.handler == nil {
		return nil, protocol.Errorf(protocol.SystemError, "the consumer of group %s polls, so it has no handler to call", m.o.group)
	}
	msg := new(Message)
	if err := message.Decode(req.Body, msg); err != nil {
		return nil, protocol.Errorf(protocol.SystemError, "cannot decode the message: %v", err)
	}
	queue := Queue{Topic: msg.Topic, BrokerName: header.BrokerName, QueueID: msg.QueueID}
	m.restoreTopic(msg, msg.Topic == message.RetryTopic(m.o.group))

	start := time.Now()
	err = m.handler.callDirectly(queue, m.decompress(msg))
	result := protocol.ConsumeMessageDirectlyResult{
		AutoCommit: true, Order: m.o.lockQueues, ConsumeResult: protocol.ConsumeSuccess, SpentTimeMills: time.Since(start).Milliseconds(),
	}
	if err != nil {
		result.ConsumeResult, result.Remark = protocol.ConsumeLater, err.Error()
	}
	if errors.Is(err, errHandlerPanic) {
		result.ConsumeResult = protocol.ConsumeThrowException
	}
	return protocol.NewJSONResponse(nil, result)
}
