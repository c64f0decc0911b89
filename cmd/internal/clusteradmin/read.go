package clusteradmin

import (
	"context"
	"errors"
	"fmt"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// readBatch is the number of messages that one request asks for.
const readBatch = 32

// scan calls f for the stored messages of a queue from q.min to before q.max. Bodies stay compressed.
func (s server) scan(ctx context.Context, topic string, q queueRange, f func(*message.Message) error) error {
	read := s.pull
	for offset, byIndex := q.min, false; offset < q.max; {
		batch, next, err := read(ctx, topic, q.id, offset)
		if errcode.Is(err, protocol.NoPermission) && !byIndex {
			read, byIndex = s.readByIndex, true
			continue
		}
		if err == nil && next <= offset {
			err = errors.New("the broker returned no message")
		}
		if err != nil {
			return fmt.Errorf("cannot read offset %d of %s: %w", offset, topic, err)
		}
		for i := range batch {
			if batch[i].QueueOffset >= q.max {
				return nil
			}
			if err := f(&batch[i]); err != nil {
				return err
			}
		}
		offset = next
	}
	return nil
}

// pull returns the messages from an offset on, and the offset to continue from. It commits nothing.
func (s server) pull(ctx context.Context, topic string, queue int32, offset int64) (batch []message.Message, next int64, err error) {
	resp, err := s.client.Call(ctx, s.addr, protocol.NewRequest(protocol.PullMessage, &protocol.PullMessageRequest{
		ConsumerGroup: []byte(redeliveryGroup), Topic: []byte(topic), QueueID: queue, QueueOffset: offset, MaxMsgNums: readBatch,
		SysFlag: protocol.PullSubscription, Subscription: []byte("*"), ExpressionType: []byte(protocol.ExpressionTag),
	}, nil))
	if err != nil {
		return nil, 0, err
	}
	switch resp.ResponseCode() {
	case protocol.Success, protocol.PullNotFound, protocol.PullRetryImmediately, protocol.PullOffsetMoved:
	default:
		return nil, 0, resp.Err()
	}
	var header protocol.PullMessageResponse
	if err := resp.DecodeHeader(&header); err != nil {
		return nil, 0, err
	}
	for records := resp.Body; len(records) > 0; {
		var m message.Message
		if err := message.Decode(records, &m); err != nil {
			return nil, 0, err
		}
		batch, records = append(batch, m), records[m.StoreSize:]
	}
	return batch, header.NextBeginOffset, nil
}

// readByIndex is pull for a write-only topic, as Apache's brokers before 4.9 create for dead letters.
// It uses operators' queries, one message at a time, and leaves the topic's permission as it is.
func (s server) readByIndex(ctx context.Context, topic string, queue int32, offset int64) (batch []message.Message, next int64, err error) {
	index, err := get[protocol.ConsumeQueueBody](ctx, s, protocol.QueryConsumeQueue, &protocol.QueryConsumeQueueRequest{
		Topic: topic, QueueID: queue, Index: offset, Count: 1,
	})
	if err != nil || len(index.QueueData) == 0 {
		return nil, index.MinQueueIndex, err
	}
	m, err := s.view(ctx, topic, index.QueueData[0].PhysicOffset)
	return []message.Message{m}, offset + 1, err
}

// view returns the message at a log offset.
func (s server) view(ctx context.Context, topic string, logOffset int64) (m message.Message, err error) {
	resp, err := s.call(ctx, protocol.ViewMessageByID, &protocol.ViewMessageRequest{Topic: topic, Offset: logOffset}, nil)
	if err != nil {
		return m, err
	}
	err = message.Decode(resp.Body, &m)
	return m, err
}
