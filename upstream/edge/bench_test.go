package edge

import (
	"bytes"
	"fmt"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// BenchmarkLanding sends four queues to a broker in this process. One operation is a message of 1 KiB.
func BenchmarkLanding(b *testing.B) {
	for _, flush := range []spool.FlushMode{spool.FlushSync, spool.FlushAsync} {
		for _, kind := range []forward.Compression{"none", forward.LZ4, forward.Zstd} {
			b.Run(fmt.Sprintf("%v/%s", flush, kind), func(b *testing.B) {
				c := &core{t: b, name: "a"}
				c.start(spool.Options{Dir: b.TempDir(), SegmentBytes: 64 << 20, Flush: flush})
				c.addr = c.broker.Load().Addr().String()
				s := newSite(b, c, b.TempDir())
				b.ReportAllocs()
				b.ResetTimer()
				var lanes sync.WaitGroup
				for queue := range 4 {
					lanes.Go(func() { s.flood(queue, kind, b.N/4) })
				}
				lanes.Wait()
				b.StopTimer()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msg/s")
			})
		}
	}
}

func (s *site) flood(queue int, kind forward.Compression, count int) {
	m := message.Message{Body: bytes.Repeat([]byte("reading "), 128)}
	m.SetProperty(message.PropertyUniqueKey, "7F00000100002A9F0000000000000001")
	b := forward.Batch{Source: forward.Source{Topic: orders.Topic, Queue: queue}, Compression: kind}
	for m.QueueOffset < int64(count) {
		for b.Messages = b.Messages[:0]; len(b.Messages) < 900 && m.QueueOffset < int64(count); m.QueueOffset++ {
			b.Messages = append(b.Messages, m)
		}
		if _, err := forwardtest.Send(s.t.Context(), s.sender, b); err != nil {
			s.t.Error(err)
			return
		}
	}
}
