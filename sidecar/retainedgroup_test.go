package sidecar

import (
	"context"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestNewGroupGetsWhatIsRetainedForIt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, _ := upstreamOf(t, func(s *setup) {
			s.Streams.Policies = []streams.Policy{{Name: "kept", Topics: []string{"orders"}, RetainFor: []string{"g"}}}
		})
		s.must("orders", "retained")
		time.Sleep(time.Millisecond) // it is readable, but the streams have not given the group an offset yet
		consumer, err := newClient(t, s.sidecar.RocketMQAddr().String()).NewPullConsumer(t.Context(), client.ConsumerOptions{
			Group: "g", Subscriptions: []client.Subscription{{Topic: "orders"}}, FromWhere: client.FromLast,
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if records, err := consumer.Poll(ctx); err != nil || string(records[0].Body) != "retained" {
			t.Errorf("got %v, %v", records, err)
		}
	})
}
