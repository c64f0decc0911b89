package edge

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// BenchmarkIdleQueues reports the heap that the delivery state of 40,000 queues takes.
func BenchmarkIdleQueues(b *testing.B) {
	const queues = 40_000
	heap := func() float64 {
		var stats runtime.MemStats
		for range 3 { // weak pointers and interned values need more than one cycle
			runtime.GC()
		}
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	for b.Loop() {
		dir := b.TempDir()
		sp, err := spool.Open(spool.Options{Dir: dir, SegmentBytes: 256 << 10})
		must(b, err)
		running(b, sp.Run)
		empty := heap()
		for _, phase := range []string{"saved", "reopened"} {
			e, err := Open(Options{Dir: dir, Spool: sp})
			must(b, err)
			ledger := (*forward.Ledger)(e.Ledger("core"))
			if phase == "saved" {
				ledger.Inherit(deliveredQueues(queues), func(forward.Source) bool { return true })
			}
			b.ReportMetric((heap()-empty)/queues, "B/queue-"+phase)
			e.Close()
		}
	}
}

// deliveredQueues returns a ledger whose queues have been sent to a Sluice broker.
func deliveredQueues(count int) *forward.Ledger {
	var store forwardtest.NoteStore
	for i := range count {
		topic := fmt.Sprintf("topic-%05d", i/4)
		store.KeepNotes([]forward.Note{{
			Source: forward.Source{Topic: topic, Queue: i % 4}, Epoch: "epoch", Sent: 2000, Acked: 900, Landed: 900, Fingerprint: 1<<60 + int64(i),
			Target: protocol.MessageQueue{Topic: topic, BrokerName: "a", QueueID: int32(i % 4)},
			Site:   forward.Site{Broker: "a", Addr: "core:10911", Store: "store", Cursor: fmt.Sprintf("%016x", i)},
		}})
	}
	return store.Open("edge")
}
