package rocketmq

import (
	"testing"

	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// BenchmarkPack is what the sender itself does per message of 1 KiB.
func BenchmarkPack(b *testing.B) {
	ms := spooled(0, 1000)
	for i := range ms {
		ms[i].Body = make([]byte, 1024)
		ms[i].SetProperty("WAIT", "true")
	}
	var r plainRequest
	packed := 0
	b.ReportAllocs()
	for b.Loop() {
		if err := r.pack(ms, plainOptions{edge: "edge", maxBytes: 1 << 20}); err != nil {
			b.Fatal(err)
		}
		packed += r.count
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(packed), "ns/msg")
}

// BenchmarkRocketMQSend drains into a broker that answers at once.
func BenchmarkRocketMQSend(b *testing.B) {
	cluster := clienttest.New(b, 1, 1)
	cluster.Broker("broker-a").CreateTopic("orders", 1)
	stored := clienttest.Verdict{Answer: protocol.NewResponse(protocol.Success, "", &protocol.SendMessageResponse{MsgID: "x"}, nil)}
	cluster.Control(protocol.SendBatchMessage, func(clienttest.Request) clienttest.Verdict { return stored })
	s, err := New(Options{NameServers: cluster.NameServers()})
	if err != nil {
		b.Fatal(err)
	}
	running(b, s)
	ms := spooled(0, 1000)
	for i := range ms {
		ms[i].Body = make([]byte, 1024)
	}
	b.ReportAllocs()
	for b.Loop() {
		if n, err := forwardtest.Send(b.Context(), s, orders(0, ms)); n != len(ms) || err != nil {
			b.Fatal(n, err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(len(ms)), "ns/msg")
}
