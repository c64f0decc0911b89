package grpcapi

import (
	"errors"
	"io"
	"time"

	"github.com/aperturerobotics/protobuf-go-lite/types/known/durationpb"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/rocketmq/popclient"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const telemetryMethod = "Telemetry"

// A telemetryStream sends commands to a client, from any goroutine.
type telemetryStream struct {
	mu   longlock.Mutex
	call *call // nil once it has ended
}

// send sends a command. A failure ends the stream, which its reader notices.
func (t *telemetryStream) send(command *rmqv2.TelemetryCommand) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.call; c != nil {
		defer time.AfterFunc(remoting.DefaultWriteTimeout, func() { c.evict(errors.New("the client reads no telemetry commands")) }).Stop()
		_ = c.stream.SendMsg(command)
	}
}

func (t *telemetryStream) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.call = nil
}

// telemetry responds to a client's settings, and carries questions about transactions to it.
func (c *call) telemetry() error {
	if err := c.stream.SendHeader(nil); err != nil { // the Rust SDK waits for them
		return err
	}
	stream, member := &telemetryStream{call: c}, &c.session.member
	defer stream.close()
	if member.stream.Swap(stream) != nil { // the client has given up a connection that still seems open
		c.session.breaks.note()
	}
	defer member.stream.CompareAndSwap(stream, nil)
	for {
		var command rmqv2.TelemetryCommand
		var err error
		if open := c.sessions.park(c.session, func() { err = c.read(&command) }); !open || errors.Is(err, io.EOF) || c.stopping.Err() != nil {
			return nil
		}
		if err != nil {
			c.session.breaks.note()
			return err
		}
		c.memory.Release() // the response waits for other servers
		if settings := command.GetSettings(); settings != nil {
			if err := c.applySettings(settings); err != nil {
				return err
			}
			stream.send(&rmqv2.TelemetryCommand{Status: statusOK, Command: command.Command})
		}
	}
}

// applySettings registers the client with its brokers, and fills in the settings that the server decides. SDKs
// take all of them from the response, also zeros.
func (c *call) applySettings(settings *rmqv2.Settings) error {
	settings.Metric = new(rmqv2.Metric)
	switch err := checkSupported(settings); {
	case err != nil:
		return err
	case settings.GetPublishing() != nil:
		return c.applyProducer(settings)
	case settings.GetSubscription() != nil:
		return c.applyConsumer(settings)
	}
	return failf(rmqv2.Code_UNRECOGNIZED_CLIENT_TYPE, "the settings have neither publishing nor a subscription")
}

func (c *call) applyProducer(settings *rmqv2.Settings) error {
	publishing := settings.GetPublishing()
	var topics []string
	for _, topic := range publishing.Topics {
		if err := message.ValidateTopic(topic.GetName()); err != nil {
			return failf(rmqv2.Code_ILLEGAL_TOPIC, "%v", err)
		}
		topics = append(topics, topic.GetName())
	}
	if err := c.session.checkAtEngine(c.ctx, nil); err != nil {
		return err
	}
	// The server validates types, because a route cannot list all that a topic without a type accepts.
	publishing.MaxBodySize, publishing.ValidateMessageType = int32(c.o.MaxMessage), false
	settings.BackoffPolicy = &rmqv2.RetryPolicy{MaxAttempts: 3, Strategy: &rmqv2.RetryPolicy_ExponentialBackoff{
		ExponentialBackoff: &rmqv2.ExponentialBackoff{Initial: millis(10), Max: millis(1000), Multiplier: 2},
	}}
	c.session.member.addTopics(topics...)
	_ = c.session.register(c.ctx) // a send reports what keeps the producer from a broker
	return nil
}

func (c *call) applyConsumer(settings *rmqv2.Settings) error {
	s, subscription := c.session, settings.GetSubscription()
	consumer := newConsumer(subscription.GetGroup().GetName())
	var first *route
	var topics []string
	for _, entry := range subscription.Subscriptions {
		data := subscriptionOf(entry.GetTopic().GetName(), entry.GetExpression())
		r, err := s.route(c.ctx, data.Topic)
		if err != nil && !errcode.Is(err, protocol.TopicNotExist) {
			return err
		}
		if first == nil {
			first = r
		}
		if err := s.checkAtEngine(c.ctx, &data); err != nil {
			return err
		}
		consumer.SubscriptionDataSet = append(consumer.SubscriptionDataSet, data)
		topics = append(topics, data.Topic)
	}
	group, err := s.group(c.ctx, consumer.GroupName, first)
	if err != nil {
		return err
	}
	subscription.Fifo, subscription.ReceiveBatchSize = new(group.ConsumeMessageOrderly), new(int32(popclient.MaxBatch))
	subscription.LongPollingTimeout, settings.BackoffPolicy = durationpb.New(defaultPoll), retryPolicy(group, s.language)
	s.member.setConsumer(consumer)
	s.noteAlive(consumer.GroupName, topics...)
	if err := s.register(c.ctx); errcode.Is(err, protocol.NoPermission) {
		return err
	}
	return nil
}
