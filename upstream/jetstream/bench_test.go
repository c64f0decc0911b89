package jetstream

import (
	"testing"

	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// BenchmarkNATSSend drains into a JetStream server in this process.
func BenchmarkNATSSend(b *testing.B) {
	j := startJetStreamOnTCP(b)
	s := toNATS(b, j, Options{Stream: "EDGE", Create: &StreamOptions{}, Order: OrderPipelined})
	next := 0
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		ms := spooled(next, next+1000)
		for i := range ms {
			ms[i].Body = make([]byte, 1024)
		}
		next += len(ms)
		b.StartTimer()
		if n, err := forwardtest.Send(b.Context(), s, orders(0, ms)); n != len(ms) || err != nil {
			b.Fatal(n, err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/msg")
}

// BenchmarkEncode is what the sender adds to the library's work per message.
func BenchmarkEncode(b *testing.B) {
	s, err := New(Options{URL: "nats://127.0.0.1:4222", Stream: "EDGE"})
	if err != nil {
		b.Fatal(err)
	}
	m := spooled(0, 1)[0]
	e, v := newEncoder(), s.newEnvelope(&forward.Batch{Source: forward.Source{Topic: "orders", Queue: 3}}, 1<<20)
	b.ReportAllocs()
	for b.Loop() {
		if err := e.encode(&v, &m); err != nil {
			b.Fatal(err)
		}
		e.finish("")
	}
}
