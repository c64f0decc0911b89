package kafka

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestStaleBrokerIsLeft(t *testing.T) {
	for stale := range kafkatest.Brokers {
		inBothModes(t, func(t *testing.T, o Options) {
			r, ms := newRig(t), keyed(forwardtest.Spooled(0, 60))
			d := r.startNew(o)
			forwardtest.SendAll(t, d, ms[:20])
			r.CutOff(stale)
			if rejected, rest := deliverFor(t, d, ms[20:40], 5*time.Second); len(rejected)+len(rest) > 0 {
				t.Fatalf("rejected %v, and %d remain", rejected, len(rest))
			}
			for i := 40; i < len(ms); i += 10 { // its lower leader epochs no longer count
				time.Sleep(metadataAge)
				d.cluster.rotate()
				state, err := d.cluster.refresh(t.Context(), "orders", false)
				if err != nil || state.leaders[0] != state.leaders[1] {
					t.Errorf("got %+v, %v", state, err)
				}
				forwardtest.SendAll(t, d, ms[i:i+10])
			}
			r.requireOnce(ms)
			requireNoRanges(t, d)
		})
	}
}

func TestStaleBrokerMakesNoDeadLetterOfANewTopic(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), forwardtest.Spooled(0, 1)
		r.CutOff(0)
		r.CreateTopic("new", 1, false)
		ms[0].SetProperty(message.PropertyTags, "new")
		deliver(t, r.startNew(Options{NoTransactions: true, Topic: "{tag}"}), ms)
		r.requireBodies("new", ms)
	})
}

func TestLowerEpochsCountIfAllBrokersHaveThem(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newRig(t).startIdempotent().cluster
		c.topics["orders"] = &topicState{epochs: []int32{9, 9, 9, 9}}
		state, err := c.refresh(t.Context(), "orders", false)
		if err != nil || state.epochs[0] != 1 {
			t.Errorf("got %+v, %v", state, err)
		}
	})
}

func TestCursorTopicHasTheReplicationOfTheWholeCluster(t *testing.T) {
	for down, want := range map[int]int16{0: kafkatest.Brokers, 1: 0} {
		fixture.Bubble(t, func(t *testing.T) {
			r := newRigWith(t, kafkatest.Options{Down: down})
			d := r.startNew(Options{})
			forwardtest.SendAll(t, d, forwardtest.Spooled(0, 1))
			if got := r.Replicas(CursorTopic); got != want {
				t.Errorf("with %d brokers down, the topic has %d replicas, want %d", down, got, want)
			}
			requireProblem(t, d, [...]string{"", "3 replicas while a broker is down"}[down])
		})
	}
}
