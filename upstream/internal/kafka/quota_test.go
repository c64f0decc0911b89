package kafka

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/forward/forwardtest"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestOnlyTheRefusedPartitionIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
