package corehttp

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/apps/session"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/lookup"
	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/web"
	"github.com/sluicemq/sluice/spool"
)

const (
	longPoll = 20 * time.Second
	maxBatch = 256 // messages; a broker may have a lower limit
)

// A source is a topic as one client reads it. It makes the requests about single queues, and is safe for concurrent use.
type source struct {
	*session.Session
	topic, group string
}

// offset returns the offset that a request asks for, as a place whose epoch the first read will supply.
func (s *source) offset(ctx context.Context, from *lookup.Broker, code protocol.RequestCode, h protocol.Header) (place, error) {
	var found protocol.OffsetResponse
	resp, err := s.Call(ctx, session.CallTimeout, from, protocol.NewRequest(code, h, nil))
	if err == nil {
		err = resp.DecodeHeader(&found)
	}
	return place{offset: max(found.Offset, 0)}, err
}

// end returns the place after a queue's last message, with the epoch by which a broker notices another history.
func (s *source) end(ctx context.Context, from *lookup.Broker, id int32) (place, error) {
	at, err := s.offset(ctx, from, protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: s.topic, QueueID: id})
	if err != nil {
		return at, err
	}
	named, _, err := s.await(ctx, from, id, at, 0)
	return named.place, err
}

// start returns the place in a queue that has not been read yet: the group's, or else that of position.since.
func (s *source) start(ctx context.Context, from *lookup.Broker, id int32, since int64) (place, error) {
	if s.group != "" {
		at, err := s.offset(ctx, from, protocol.QueryConsumerOffset,
			&protocol.QueryConsumerOffsetRequest{ConsumerGroup: s.group, Topic: s.topic, QueueID: id, SetZeroIfNotFound: protocol.Some(false)})
		if !errcode.Is(err, protocol.QueryNotFound) {
			return at, err
		}
	} else if since > 0 {
		return s.offset(ctx, from, protocol.SearchOffsetByTimestamp, &protocol.SearchOffsetRequest{Topic: s.topic, QueueID: id, Timestamp: since})
	}
	return s.offset(ctx, from, protocol.GetMinOffset, &protocol.GetMinOffsetRequest{Topic: s.topic, QueueID: id})
}

// A destination is the place that a response names.
type destination struct {
	place
	jump web.JumpCause // "" if the reader has got there by reading
}

// jumpOf returns why a response to a read at an offset names the offset next, unless it is by reading.
func jumpOf(resp *protocol.Command, offset, next int64) web.JumpCause {
	switch {
	case resp.ResponseCode() != protocol.PullOffsetMoved && resp.Remark != spool.MessageWasRemoving.String():
		return ""
	case resp.Remark == queueepoch.RemarkReset:
		return web.JumpReset
	case next < offset:
		return web.JumpRestored
	}
	return web.JumpDeleted
}

// A backlog is the size of the next batch of a queue.
type backlog struct{ messages, bytes int }

// await waits for messages at a place, and returns the size of their first batch. Without any, it returns after wait,
// or as soon as the broker has corrected the place.
func (s *source) await(ctx context.Context, from *lookup.Broker, id int32, at place, wait time.Duration) (next destination, found backlog, err error) {
	req := s.request(id, at, maxBatch, wait)
	req.AddField(protocol.FieldMeasure, "1")
	resp, next, err := s.read(ctx, wait+session.CallTimeout, from, at, req)
	if err == nil && resp.Err() == nil {
		size, _ := resp.Fields.Get(protocol.FieldMeasure)
		_, err = fmt.Sscanf(string(size), "%d/%d", &found.messages, &found.bytes)
	}
	return next, found, err
}

// fetch returns up to count messages from a place on, and the place after them.
func (s *source) fetch(ctx context.Context, from *lookup.Broker, id int32, at place, count int) (next destination, batch []message.Message, err error) {
	resp, next, err := s.read(ctx, session.CallTimeout, from, at, s.request(id, at, count, 0))
	if err != nil {
		return next, nil, err
	}
	malformed := message.EachRecord(resp.Body, func(record []byte) bool {
		batch = append(batch, message.Message{Topic: s.topic})
		err = message.Decode(record, &batch[len(batch)-1])
		return err == nil
	})
	return next, batch, cmp.Or(err, malformed)
}

func (s *source) request(id int32, at place, count int, wait time.Duration) *protocol.Command {
	req := protocol.NewRequest(protocol.ReadMessages, &protocol.PullMessageRequest{
		ConsumerGroup: []byte(s.group), Topic: []byte(s.topic), QueueID: id, QueueOffset: at.offset, MaxMsgNums: int32(count),
		SysFlag: protocol.PullSubscription | protocol.PullSuspend, SuspendTimeoutMillis: wait.Milliseconds(), Subscription: []byte("*"),
	}, nil)
	req.AddField(queueepoch.Field, at.epoch.String())
	return req
}

// read sends the request for a place, and returns the response and the place that it names.
func (s *source) read(ctx context.Context, timeout time.Duration, from *lookup.Broker, at place, req *protocol.Command) (*protocol.Command, destination, error) {
	resp, err := s.Call(ctx, timeout, from, req)
	if err != nil && !errcode.Is(err, protocol.PullNotFound, protocol.PullRetryImmediately, protocol.PullOffsetMoved) {
		return nil, destination{}, err
	}
	var h protocol.PullMessageResponse
	epoch, err := queueepoch.Of(resp)
	err = cmp.Or(err, resp.DecodeHeader(&h))
	return resp, destination{place{h.NextBeginOffset, epoch.Value}, jumpOf(resp, at.offset, h.NextBeginOffset)}, err
}
