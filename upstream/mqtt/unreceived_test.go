package mqtt

import (
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/internal/props/mqttprops"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/mqtttest"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestNoSubscriberIsALossExceptOfRetainedMessagesAndGapRecords(t *testing.T) {
	for qos := 1; qos <= 2; qos++ {
		run(t, fmt.Sprint(qos), judges("", mqtttest.Verdict{Code: 0x10}), Options{QoS: qos, Topic: "to/{topic}"}, func(t *testing.T, s site) {
			gaps := forwardtest.Orders(0, with())
			gaps.Source.Topic = forward.GapTopic
			_, err := forwardtest.Send(t.Context(), s, gaps)
			fixture.Must(t, err)
			forwardtest.SendAll(t, s, append(with(mqttprops.Retain, "true"), forwardtest.Spooled(1, 4)...))
			r := s.Stats().Ranges
			if len(r) != 1 || r[0].From != 1 || r[0].To != 4 || r[0].Unreceived.Messages != 3 || r[0].Unreceived.Topic != "to/orders" || s.Stats().Uncertain > 0 {
				t.Errorf("got %+v, want offsets 1 to 4 without a subscriber", s.Stats())
			}
		})
	}
}

func TestNoSubscriberIsCountedForMoreQueuesThanRanges(t *testing.T) {
	run(t, "300 queues", judges("", mqtttest.Verdict{Code: 0x10}), Options{}, func(t *testing.T, s site) {
		for queue := range 300 {
			_, err := s.deliver(queue, with(), 0)
			fixture.Must(t, err)
		}
		var all forward.Unreceived
		for _, r := range s.Stats().Ranges {
			all.Add(r.Unreceived)
		}
		if all.Messages != 300 {
			t.Errorf("got %+v", all)
		}
	})
}
