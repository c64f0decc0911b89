package sdk

import (
	"context"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// Requested and usual delays alternate, so that neither can inherit the other's properties.
func TestRetryAfterIsExactAtSluice(t *testing.T) {
	fixture.Slow(t)
	for name, start := range map[string]func(*testing.T, *memnet.Network) Target{"broker": startBroker, "sidecar": startSidecar} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				e := newEnv(t, "Retries", start(t, memnet.New()))
				e.createTopic(1)
				results := []error{client.RetryAfter(nil, 7*time.Second), errHandler, client.RetryAfter(errHandler, 12*time.Second),
					client.RetryAfter(errHandler, 0), nil}
				m := e.consume(e.subscription(), func(_ context.Context, m *client.Message) error { return results[m.ReconsumeTimes] })
				e.send(e.producer(), "m", client.WithDelay(time.Second))
				tries := m.finish("m", "m", "m", "m", "m")
				for i, want := range []time.Duration{7 * time.Second, 2 * time.Second, 12 * time.Second, 0} {
					if waited := tries[i+1].at.Sub(tries[i].at); waited < want-time.Millisecond || waited > want+time.Second {
						t.Errorf("retry %d came after %v, want %v", i+1, waited, want)
					}
				}
			})
		})
	}
}

func TestReceiveReturnsNoMoreThanMaxBytes(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		e := newEnv(t, "Images", startBroker(t, memnet.New()))
		const size, count = 16 << 10, 40
		q, p := e.createTopic(1)[0], e.producer()
		for range count {
			e.fill(p, q, string(make([]byte, size)))
		}
		consumer, err := e.connect().NewPopConsumer(e.ctx, client.PopOptions{
			Group: e.group, Subscriptions: []client.Subscription{{Topic: e.topic}}, FromWhere: client.FromFirst, MaxBytes: 3 * size,
		})
		e.check(err)
		began, offsets := time.Now(), map[int64]bool{}
		for len(offsets) < count {
			ms, err := consumer.Receive(e.ctx)
			e.check(err)
			for _, m := range ms {
				if len(ms) > 3 || len(m.Body) != size || offsets[m.QueueOffset] {
					t.Fatalf("got %d messages, with %d bytes at offset %d", len(ms), len(m.Body), m.QueueOffset)
				}
				offsets[m.QueueOffset] = true
			}
			e.check(consumer.Ack(e.ctx, ms...))
		}
		if s := consumer.Stats(); s.Consumed != count || s.BufferedBytes != 0 || time.Since(began) >= time.Minute {
			t.Errorf("after %v: %+v", time.Since(began), s)
		}
	})
}

// Each failing queue exceeds its share, so its message is evicted and pulled again for every retry. Those pulls
// must not be taken for a member that has missed the reset.
func TestEvictedMessagesAreDeliveredOnceAfterAReset(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		e := newEnv(t, "Evicted", startBroker(t, memnet.New()))
		queues, p := e.createTopic(8), e.producerOn(e.connect(), client.ProducerOptions{CompressOver: -1})
		for _, q := range queues {
			e.fill(p, q, string(make([]byte, 16<<10)), string(make([]byte, 16<<10)))
		}
		o := e.subscription()
		o.Orderly, o.MaxBytes = true, 32<<10
		m := e.consume(o, func(_ context.Context, m *client.Message) error {
			if m.ReconsumeTimes < 2 {
				return errHandler
			}
			return nil
		})
		time.Sleep(time.Minute)
		e.callBroker(protocol.InvokeBrokerToResetOffset, &protocol.ResetOffsetRequest{Group: e.group, Topic: e.topic, Timestamp: 1, IsForce: true}, nil)
		time.Sleep(2 * time.Minute)
		if s := m.Stats(); s.Consumed != 2*16 || s.Failed != 2*2*16 || s.BufferedBytes != 0 {
			t.Errorf("got %+v", s)
		}
	})
}
