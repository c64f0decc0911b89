package bench

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// PullOptions configure Pull.
type PullOptions struct {
	Target
	Count int64 // stop once this many messages have arrived; 0: read the whole topic
	Batch int   // messages to ask for per request
}

// Pull reads each queue from its oldest message up to the end that the queue had at the first response.
// A connection reads one queue at a time with one request in flight. No offsets are committed. It is an
// error if the topic is empty or has fewer than o.Count messages; the result covers what was read.
func Pull(ctx context.Context, o PullOptions) (Result, error) {
	if err := cmp.Or(o.validate(), checkRange("--count", o.Count, 0, maxCount), checkRange("--batch", o.Batch, 1, maxBatch)); err != nil {
		return Result{}, err
	}
	topic, err := o.topicConfig(ctx, 0)
	if err != nil {
		return Result{}, err
	}
	run := pullRun{options: o}
	run.remaining.Store(cmp.Or(o.Count, math.MaxInt64))
	stats := make([]connStats, o.Conns)
	elapsed, err := o.measure(ctx, func(i int, c *conn) error {
		for queue := int64(i); queue < int64(topic.ReadQueueNums); queue += int64(o.Conns) {
			if err := run.readQueue(c, int32(queue), &stats[i]); err != nil {
				return fmt.Errorf("cannot pull queue %d: %w", queue, err)
			}
		}
		return nil
	})
	result := summarize(stats, topic.ReadQueueNums, elapsed)
	if err == nil && result.Messages < max(o.Count, 1) {
		err = fmt.Errorf("topic %s has only %d messages; add some with 'sluice bench send'", o.Topic, result.Messages)
	}
	return result, err
}

// A pullRun is the state that the connections of one Pull share.
type pullRun struct {
	options   PullOptions
	remaining atomic.Int64 // messages still wanted
}

func (r *pullRun) readQueue(c *conn, queue int32, stats *connStats) error {
	request := protocol.PullMessageRequest{
		ConsumerGroup: []byte(groupName), Topic: []byte(r.options.Topic), QueueID: queue, MaxMsgNums: int32(r.options.Batch),
		SysFlag: protocol.PullSubscription, Subscription: []byte("*"), ExpressionType: []byte(protocol.ExpressionTag),
	}
	var header protocol.PullMessageResponse
	end, lastProgress := int64(math.MaxInt64), time.Now()
	for request.QueueOffset < end && r.remaining.Load() > 0 {
		sentAt := time.Now()
		response, err := c.call(protocol.PullMessage, &request)
		if err != nil {
			return err
		}
		switch response.ResponseCode() {
		case protocol.Success:
			stats.latency.add(time.Since(sentAt))
		case protocol.PullRetryImmediately, protocol.PullOffsetMoved:
		case protocol.PullNotFound:
			return nil
		default:
			return response.Err()
		}
		if err := response.DecodeHeader(&header); err != nil {
			return err
		}
		end = min(end, header.MaxOffset)
		switch {
		case header.NextBeginOffset > request.QueueOffset:
			if err := r.countRecords(response.Body, stats); err != nil {
				return err
			}
			request.QueueOffset, lastProgress = header.NextBeginOffset, sentAt
		case time.Since(lastProgress) >= r.options.Timeout:
			return fmt.Errorf("no progress from offset %d within %s", request.QueueOffset, r.options.Timeout)
		default:
			time.Sleep(time.Millisecond)
		}
	}
	return nil
}

func (r *pullRun) countRecords(records []byte, stats *connStats) error {
	before := stats.messages
	for len(records) > 0 {
		record, err := message.ViewOf(records)
		if err != nil {
			return fmt.Errorf("invalid record in the response: %w", err)
		}
		stats.messages++
		stats.bytes += int64(len(record.Body()))
		records = records[record.Size():]
	}
	r.remaining.Add(before - stats.messages)
	return nil
}
