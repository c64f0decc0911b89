package kafka

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

func TestOnlyTheRefusedPartitionIsSentAgain(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r := newRig(t)
		d := r.start(new(forwardtest.NoteStore), "")
		d.fallBack(new(forbiddenError))
		var partitions atomic.Int32
		r.SetHook(func(k kmsg.Key, _ string) int16 {
			if k == kmsg.Produce && partitions.Add(1) == 1 {
				return kerr.NotEnoughReplicas.Code
			}
			return 0
		})
		ms := forwardtest.Spooled(0, 60)
		for i := range ms {
			ms[i].SetProperty(message.PropertyShardingKey, string(ms[i].Body))
		}
		deliver(t, d, ms)
		if got := len(r.Records("orders")); got != len(ms) || partitions.Load() < 3 {
			t.Errorf("got %d records in %d batches", got, partitions.Load())
		}
		requireNoRanges(t, d)
	})
}

func TestAThrottleTimeIsNoTimeout(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const throttle = 25 * time.Second
		network, began := memnet.New(), time.Now()
		r := &rig{kafkatest.Start(t, network, kafkatest.Options{ID: "cluster", Topics: []string{"orders"}, Throttle: throttle}), t, network}
		d := r.start(new(forwardtest.NoteStore), "")
		var queues sync.WaitGroup
		for queue := range 4 {
			queues.Go(func() {
				if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(queue, forwardtest.Spooled(0, 5))); err != nil {
					t.Error(err)
				}
			})
		}
		queues.Wait()
		if got, until := len(r.Records("orders")), d.Features().Throttled(); got != 20 || until.Sub(began) < throttle {
			t.Errorf("got %d records, and a throttle for %s", got, until.Sub(began))
		}
	})
}
