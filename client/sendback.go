package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// firstRetryLevel is the delay level of a message's first retry. Each further retry takes the next level.
const firstRetryLevel = 3

// sendBack has the broker store a copy of a failed message in the group's retry topic or, if dead,
// in its dead-letter topic. A delay of 0 leaves the time of the retry to the broker.
func (m *member) sendBack(q *processQueue, it *item, dead bool, delay time.Duration) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(q.ctx), m.c.o.CallTimeout)
	defer cancel()
	addr, err := m.c.masterOf(ctx, q.queue.Topic, q.queue.BrokerName)
	if err != nil {
		return err
	}
	header := protocol.ConsumerSendMsgBackRequest{
		Offset: it.physical, Group: m.o.group, BrokerName: q.queue.BrokerName,
		OriginMsgID: it.delivered.ID(), OriginTopic: m.c.ns.wrap(it.delivered.Topic),
		MaxReconsumeTimes: protocol.Opt[int32]{Value: math.MaxInt32, Present: true}, // the dispatcher applies the limit
	}
	if dead {
		header.DelayLevel = -1
	} else if delay > 0 {
		header.DelayLevel, header.DelayMillis = retryLevel(delay), protocol.Opt[int64]{Value: delay.Milliseconds(), Present: true}
	}
	route := m.c.routes.get(q.queue.Topic)                                                         // a message of a static topic may be in another broker's log
	if it.m.SysFlag&message.InnerBatch != 0 || q.replaced.Load() || route != nil && route.static { // the broker would retry the whole batch, or another message
		return m.sendCopy(ctx, addr, q, it, header.DelayLevel)
	}
	req := protocol.NewRequest(protocol.ConsumerSendMsgBack, &header, nil)
	req.AddField(queueepoch.Field, queueepoch.Epoch{End: it.offset + 1, LogOffset: it.physical, Stored: it.stored}.String())
	_, err = m.c.CallOK(ctx, addr, req)
	if hasCode(err, protocol.SystemError) {
		// The broker may no longer have the original.
		if copyErr := m.sendCopy(ctx, addr, q, it, header.DelayLevel); copyErr != nil {
			return errors.Join(err, copyErr)
		}
	} else if err != nil {
		return err
	}
	if !dead && !m.knowsRetryQueue(q.queue.BrokerName) {
		m.refreshSoon()
	}
	return nil
}

// knowsRetryQueue reports whether the retry topic's route has the broker, which may have just created it.
func (m *member) knowsRetryQueue(broker string) bool {
	route := m.c.routes.get(message.RetryTopic(m.o.group))
	return route != nil && route.brokers[broker] != nil
}

// sendCopy sends the cached message to the retry topic. The broker diverts it to the dead-letter topic
// if it exceeds the request's retry limit. level is as in a send-back request.
func (m *member) sendCopy(ctx context.Context, addr string, q *processQueue, it *item, level int32) error {
	msg, limit := *it.m, int32(math.MaxInt32)
	msg.Properties = message.AppendPropertiesIf(nil, msg.Properties, func(name []byte) bool { return !AloneProperty(name) })
	msg.SetProperty(message.PropertyRetryTopic, m.c.ns.wrap(msg.Topic))
	if level < 0 {
		limit = 0
	} else {
		msg.SetProperty(message.PropertyDelay, strconv.Itoa(int(cmp.Or(level, firstRetryLevel+it.reconsumed))))
	}
	resp, err := m.c.Call(ctx, addr, protocol.NewRequest(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte(innerProducerGroup), Topic: []byte(message.RetryTopic(m.o.group)),
		DefaultTopic: []byte(DefaultTopic), DefaultTopicQueueNums: 1, BrokerName: []byte(q.queue.BrokerName),
		SysFlag: int32(msg.SysFlag &^ (hostFlags | historyFlags)), BornTimestamp: msg.BornTimestamp, Flag: msg.Flag,
		Properties: msg.Properties, ReconsumeTimes: it.reconsumed + 1, MaxReconsumeTimes: protocol.Opt[int32]{Value: limit, Present: true},
	}, msg.Body))
	if err != nil {
		return err
	}
	_, err = sendResult(q.queue, "", resp)
	return err
}
