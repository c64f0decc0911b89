package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	topic        = "demo"
	sendInterval = 20 * time.Millisecond
	// longPause is the time without an acknowledgement that is reported even if the master stays.
	longPause = 2 * time.Second
	// stalled is the time after which the reason for failing sends is shown.
	stalled = 10 * time.Second
)

// traffic sends the numbers from 0 on to one queue, each until it is acknowledged, and consumes them.
type traffic struct {
	*cluster
	client   *client.Client
	producer *client.Producer
	consumed sequence
	pauses   chan acknowledgement // the first one after each pause
}

// An acknowledgement is the result of a successful send.
type acknowledgement struct {
	count  int64 // of acknowledged messages, with this one
	master *member
	queue  client.Queue
	offset int64 // in the queue
	at     time.Time
}

// runTraffic calls started after the first acknowledgement, and runs until ctx ends or a message is missing.
func (c *cluster) runTraffic(ctx context.Context, started func()) (err error) {
	t := &traffic{cluster: c, pauses: make(chan acknowledgement, 1)}
	t.client, err = client.Connect(ctx, client.Options{NameServers: c.nameServers(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer func() { _ = t.client.Close() }() // it fails while the group has no master
	if t.producer, err = t.client.NewProducer(client.ProducerOptions{Group: "demo-producer", DefaultQueues: 1}); err != nil {
		return err
	}
	first, err := t.send(ctx, 0)
	if err != nil {
		return err
	}
	if err := t.consume(ctx); err != nil {
		return err
	}
	started()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return t.produce(ctx, first) })
	g.Go(func() error { return t.audit(ctx) })
	return g.Wait()
}

// consume starts the consumer, once the new topic has a route.
func (t *traffic) consume(ctx context.Context) error {
	if err := poll(ctx, func() error { _, err := t.client.RefreshRoute(ctx, topic); return err }); err != nil {
		return err
	}
	o := client.ConsumerOptions{Group: "demo-consumer", Subscriptions: []client.Subscription{{Topic: topic}}, FromWhere: client.FromFirst, Concurrency: 1}
	_, err := t.client.Consume(ctx, o, func(_ context.Context, m *client.Message) error {
		t.consumed.add(m)
		return nil
	})
	return err
}

// produce sends until ctx ends, and reports each change of the master and each long pause.
func (t *traffic) produce(ctx context.Context, last acknowledgement) error {
	for wake.Sleep(ctx, sendInterval) {
		next, err := t.send(ctx, last.count)
		if err != nil {
			return err
		}
		if pause := next.at.Sub(last.at); next.master != last.master || pause > longPause {
			t.event("node %d (pid %d) is the master; sends paused for %.2f s", next.master.id, next.master.pid.Load(), pause.Seconds())
			select {
			case <-t.pauses: // the newer audit covers it
			default:
			}
			t.pauses <- next
		}
		last = next
	}
	return ctx.Err()
}

// send repeats a message until it is acknowledged or ctx ends.
func (t *traffic) send(ctx context.Context, number int64) (acknowledgement, error) {
	m := client.NewMessage(topic, strconv.AppendInt(nil, number, 10), client.WithTag(ownTag))
	for began, reported := time.Now(), false; ; {
		result, err := t.producer.Send(ctx, m)
		if err == nil && result.Status == client.SendOK {
			master, err := t.storedBy(result.OffsetID)
			return acknowledgement{count: number + 1, master: master, queue: result.Queue, offset: result.QueueOffset, at: time.Now()}, err
		}
		if !wake.Sleep(ctx, sendInterval) {
			return acknowledgement{}, ctx.Err()
		}
		if err != nil && !reported && time.Since(began) > stalled {
			reported = true
			t.event("sends have failed for %s; they need two of the three nodes: %v", stalled, err)
		}
	}
}

// storedBy returns the node whose address is in a message's offset id.
func (t *traffic) storedBy(offsetID string) (*member, error) {
	address, _, err := message.ParseOffsetID(offsetID)
	i := slices.IndexFunc(t.nodes, func(m *member) bool { return m.address(brokerPort) == address.String() })
	if err != nil || i < 0 {
		return nil, errors.Join(fmt.Errorf("the message id %q names no node of the demo", offsetID), err)
	}
	return t.nodes[i], nil
}
