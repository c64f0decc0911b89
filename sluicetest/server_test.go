package sluicetest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sluicetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestServersAreReadyAndSeparate(t *testing.T) {
	fixture.Slow(t)
	for name, settings := range map[string][]string{
		"defaults":       nil,
		"authentication": {"access.authentication=true", "access.admin.user=admin", "access.admin.password=test-secret"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := sluicetest.Start(t, settings...)
			p, err := server.Client.NewProducer(client.ProducerOptions{Group: "shop", Timeout: time.Minute, Retries: -1, CompressOver: -1})
			check(t, err)
			sent, err := p.Send(t.Context(), client.NewMessage("orders", make([]byte, 4<<20)))
			if check(t, err); sent.QueueOffset != 0 {
				t.Errorf("the first message has offset %d", sent.QueueOffset)
			}
		})
	}
}

func TestFailedMessageComesAgain(t *testing.T) {
	server := sluicetest.Start(t)
	if queues := server.CreateTopic("orders", 2); len(queues) != 2 {
		t.Errorf("got the queues %v", queues)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	o := client.ConsumerOptions{Group: "billing", Subscriptions: []client.Subscription{{Topic: "orders"}}}
	consumer, err := server.Connect(client.Options{}).Consume(ctx, o, func(_ context.Context, m *client.Message) error {
		if m.ReconsumeTimes == 0 {
			return client.RetryAfter(nil, time.Millisecond)
		}
		cancel()
		return nil
	})
	check(t, err)
	p, err := server.Client.NewProducer(client.ProducerOptions{Group: "shop", Timeout: time.Minute})
	check(t, err)
	_, err = p.Send(t.Context(), client.NewMessage("orders", []byte("2 apples")))
	if check(t, errors.Join(err, consumer.Wait(ctx))); !errors.Is(ctx.Err(), context.Canceled) {
		t.Error("the message did not come again")
	}
}
