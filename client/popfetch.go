package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// A pop consumer waits with notification requests, which take no messages, and pops without waiting. A pop
// that waited could return messages after Receive has returned, and their invisible time would run unused.

const (
	// notificationHold is how long a broker may hold a notification request. It bounds the delay when no
	// notification comes: Apache's broker sends none for a retried message, and brokers notify only one
	// waiting consumer, which may be busy with another topic.
	notificationHold = 5 * time.Second
	// unnotifiedPause is the time between pops of an idle source whose server does not hold notification requests.
	unnotifiedPause = 500 * time.Millisecond
)

// watch waits for the pause and then for one notification from a source.
func (p *PopConsumer) watch(s *popSource, wait popPause) {
	wake.SleepOr(p.m.ctx, wait.d, wait.changed)
	if p.m.ctx.Err() != nil {
		return
	}
	asked, changed := time.Now(), p.m.c.MasterChanged()
	answer, err := p.awaitNotification(s.popTarget)
	switch {
	case p.m.ctx.Err() != nil:
	case errors.Is(err, ErrUnsupported), err == nil && answer.PollingFull: // Apache's proxy has no notifications
		p.sources.notified(s, wake.Sleep(p.m.ctx, unnotifiedPause), popPause{}, nil)
	case err != nil:
		p.sources.notified(s, false, popPause{popRetryPause, changed}, p.handleFailure(s.popTarget, err))
	default: // a server that responds early and without messages must not be asked in a tight loop
		p.sources.notified(s, answer.HasMsg, popPause{d: maxEmptyPause - time.Since(asked)}, nil)
	}
}

func (p *PopConsumer) awaitNotification(target popTarget) (answer protocol.NotificationResponse, err error) {
	ctx, cancel := context.WithTimeout(p.m.ctx, notificationHold+maxPullSpare)
	defer cancel()
	addr, err := p.m.c.masterOf(ctx, target.topic, target.broker)
	if err != nil {
		return answer, err
	}
	// BornTime stays 0, so that the broker uses its own clock.
	resp, err := p.m.c.CallOK(ctx, addr, protocol.NewRequest(protocol.Notification, &protocol.NotificationRequest{
		ConsumerGroup: []byte(p.m.o.group), Topic: []byte(target.topic), QueueID: protocol.AnyQueue, PollTime: notificationHold.Milliseconds(),
	}, nil))
	if err != nil {
		return answer, err
	}
	err = resp.DecodeHeader(&answer)
	return answer, err
}

// receiveFrom pops a source once and returns the messages for the application, which may be none.
// It returns only errors that retrying does not cure.
func (p *PopConsumer) receiveFrom(ctx context.Context, s *popSource) ([]*Message, error) {
	sub, changed := p.m.subscription(s.topic), p.m.c.MasterChanged()
	expires := time.Now().Add(p.invisibleTime)
	popped, rest, err := p.pop(ctx, s.popTarget, sub)
	if err != nil {
		p.sources.failed(s, changed)
		return nil, p.handleFailure(s.popTarget, err)
	}
	p.sources.popped(s, len(popped), rest)
	var ms, unwanted []*Message
	for _, m := range popped {
		if sub.matches(m) {
			ms = append(ms, m)
		} else {
			unwanted = append(unwanted, m)
		}
	}
	if len(unwanted) > 0 {
		if err := p.Ack(ctx, unwanted...); err != nil {
			p.m.logger.Warn("cannot skip messages with other tags; skipping them at their next delivery", "err", err)
		}
	}
	return p.handOut(popBatch{sub, ms, expires}), nil
}

// pop takes the messages that a broker has now. rest is how many it has left.
func (p *PopConsumer) pop(ctx context.Context, target popTarget, sub *subscription) (ms []*Message, rest int64, err error) {
	addr, err := p.m.c.masterOf(ctx, target.topic, target.broker)
	if err != nil {
		return nil, 0, err
	}
	resp, err := p.m.c.Call(ctx, addr, protocol.NewRequest(protocol.PopMessage, &protocol.PopMessageRequest{
		ConsumerGroup: []byte(p.m.o.group), Topic: []byte(target.topic), QueueID: protocol.AnyQueue,
		MaxMsgNums: int32(p.popCount(sub)), InvisibleTime: p.invisibleTime.Milliseconds(),
		InitMode:       protocol.PopFromFirst, // a queue without an offset was added after the group's start
		ExpressionType: []byte(sub.expressionType()), Expression: []byte(sub.expression),
	}, nil))
	if err != nil {
		return nil, 0, err
	}
	var header protocol.PopMessageResponse
	switch err := resp.DecodeHeader(&header); resp.ResponseCode() {
	case protocol.PollingTimeout, protocol.PollingFull, protocol.PullNotFound:
		return nil, header.RestNum, nil // these may lack the header
	case protocol.Success:
		if err != nil {
			return nil, 0, err
		}
		ms, err = p.decode(target, &header, resp.Body)
		return ms, header.RestNum, err
	}
	return nil, 0, responseError(resp)
}

// decode returns the messages of a pop response, each with its receipt and its subscribed topic.
func (p *PopConsumer) decode(target popTarget, header *protocol.PopMessageResponse, body []byte) (ms []*Message, err error) {
	handles, err := parsePopHandles(header, target.broker)
	if err != nil {
		return nil, err
	}
	var recordErr error
	err = message.EachRecord(body, func(record []byte) bool {
		m := &Message{Topic: target.topic}
		if recordErr = message.Decode(record, m); recordErr != nil {
			return false
		}
		handle, ok := handles.take(m)
		if !ok {
			recordErr = fmt.Errorf("the response has no handle for offset %d of queue %d", m.QueueOffset, m.QueueID)
			return false
		}
		if isInnerBatch(m) {
			p.m.logger.Warn("cannot unpack a popped batch, which has one handle; delivering it as one message", "topic", target.topic)
		}
		(&receipt{handle, target.topic, p.m.o.group}).attach(m)
		m.Topic = p.m.c.ns.unwrap(target.topic)
		ms = append(ms, m)
		return true
	})
	return ms, errors.Join(err, recordErr)
}

// handleFailure returns the error for Receive if retrying does not cure err. It logs other errors.
func (p *PopConsumer) handleFailure(target popTarget, err error) error {
	p.m.refreshSoon()
	if filterErr := p.m.subscription(target.topic).filterError(err); filterErr != nil {
		err = filterErr
	}
	if errors.Is(err, ErrDenied) || errors.Is(err, ErrFilter) || errors.Is(err, ErrGroupNotFound) || errors.Is(err, ErrUnsupported) {
		return fmt.Errorf("cannot pop %s: %w", target, err)
	}
	p.m.logger.Warn("cannot pop; retrying", "topic", target.topic, "broker", target.broker, "err", err)
	return nil
}
