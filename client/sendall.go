package client

import (
	"context"
	"fmt"
)

// SendAll stores messages of one topic with as few requests as their queues allow, with the retries and
// the timeout of Send, and returns a result for each. Messages without an ordering key share one queue.
// The messages of one queue are stored together or not at all. They must not be delayed, must fit
// into MaxMessageBytes together, and are not compressed, and their priorities have no effect; SendAsync has no such limits.
//
// If a message is invalid, nothing is sent. After any other error, the results of the messages that
// were stored have a MessageID and the others are zero.
func (p *Producer) SendAll(ctx context.Context, ms ...*Message) ([]SendResult, error) {
	results := make([]SendResult, len(ms))
	if err := p.checkOpen(); err != nil || len(ms) == 0 {
		return results, err
	}
	hooked, after := make([]*Message, len(ms)), make([]func(SendResult, error), len(ms))
	for i, m := range ms {
		hooked[i], after[i] = p.beforeSend(ctx, m)
	}
	err := p.sendAll(ctx, hooked, results)
	for i, result := range results {
		if result.MessageID != "" {
			after[i](result, nil)
		} else {
			after[i](result, err)
		}
	}
	return results, err
}

// A queueBatch holds the messages of a SendAll that go to one queue.
type queueBatch struct {
	at       placement
	messages []*Message
	indexes  []int // of messages among the arguments
	out      outgoing
}

func (p *Producer) sendAll(ctx context.Context, ms []*Message, results []SendResult) error {
	ctx, cancel := context.WithTimeout(ctx, p.o.Timeout)
	defer cancel()
	for i, m := range ms {
		if err := p.check(m); err != nil {
			return fmt.Errorf("message %d of a batch: %w", i, err)
		}
		if m.Topic != ms[0].Topic {
			return fmt.Errorf("%w: message %d of a batch has topic %s, the first has %s", ErrMessage, i, m.Topic, ms[0].Topic)
		}
		if len(ms) > 1 && Alone(m) {
			return fmt.Errorf("%w: message %d of a batch is delayed or a retry", ErrMessage, i)
		}
	}
	var batches []*queueBatch
	topic := p.c.ns.wrap(ms[0].Topic)
	err := p.c.untilMaster(ctx, topic, p.repeatsWithoutMaster, func() error {
		route, err := p.routeToWrite(ctx, topic)
		if err == nil {
			batches, err = p.groupByQueue(route, ms)
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, b := range batches {
		if b.out, err = p.prepareAll(b.messages); err != nil {
			return err
		}
	}
	for _, b := range batches {
		result, err := p.sendWithRetries(ctx, topic, b.messages[0], &b.out, &b.at)
		if err != nil {
			return err
		}
		for i, own := range result.split(b.messages) {
			results[b.indexes[i]] = own
		}
	}
	return nil
}

// routeToWrite returns the topic's route. It refreshes one without writable queues first.
func (p *Producer) routeToWrite(ctx context.Context, topic string) (*Route, error) {
	route, err := p.route(ctx, topic)
	if err == nil && len(route.Write) == 0 {
		p.c.refreshAfter(topic, errNoWritableQueue).wait(ctx, errNoWritableQueue)
		route, err = p.route(ctx, topic)
	}
	if err != nil {
		return nil, fmt.Errorf("send to %s: %w", topic, err)
	}
	return route, nil
}

func (p *Producer) groupByQueue(route *Route, ms []*Message) ([]*queueBatch, error) {
	var batches []*queueBatch
	byQueue := make(map[Queue]*queueBatch) // under the zero Queue: the messages that any queue suits
	for i, m := range ms {
		var at placement
		if p.o.Selector != nil || m.OrderingKey() != "" {
			var err error
			if at, err = p.place(route, m, brokerWish{}); err != nil {
				return nil, err
			}
		}
		b := byQueue[at.queue]
		if b == nil {
			b = &queueBatch{at: at}
			byQueue[at.queue], batches = b, append(batches, b)
		}
		b.messages, b.indexes = append(b.messages, m), append(b.indexes, i)
	}
	return batches, nil
}
