package sdk_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/rebalance"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestConfigurationReadsItsQueuesAndTheirRetries(t *testing.T) {
	fixture.Slow(t)
	withPopBrokers(t, client.Options{Namespace: "ns"}, func(e *popEnv) {
		e.createTopic("ns%t", 2)
		deliveries := make(chan string, 10)
		handle := func(_ context.Context, m *client.Message) error {
			deliveries <- string(m.Body)
			if m.ReconsumeTimes == 0 {
				return errors.New("not yet")
			}
			return nil
		}
		o := client.ConsumerOptions{Group: "g", Subscriptions: []client.Subscription{{Topic: "t"}}, Strategy: rebalance.Configuration{}}
		if _, err := e.c.Consume(e.ctx, o, handle); err == nil || !strings.Contains(err.Error(), "no Queues") {
			e.Fatalf("an empty Configuration: %v", err)
		}
		o.Strategy = rebalance.Configuration{Queues: []client.Queue{{Topic: "t", BrokerName: "b", QueueID: 1}}}
		_, err := e.c.Consume(e.ctx, o, handle)
		e.check(err)
		e.send("t", "b", 0, "unlisted")
		e.send("t", "b", 1, "listed")
		var got []string
		for range 2 {
			select {
			case body := <-deliveries:
				got = append(got, body)
			case <-e.ctx.Done():
			}
		}
		if !slices.Equal(got, []string{"listed", "listed"}) {
			e.Errorf("got %q", got)
		}
	})
}
