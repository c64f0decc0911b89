//go:build interop

package bench

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/kafka"
)

// javaProducers are the settings of Kafka's producer, in addition to acks=all. The defaults send a fraction of the backlog.
var javaProducers = []struct {
	name     string
	settings []string
}{
	{"java-default", nil},
	{"java-tuned", []string{"batch.size=1000000", "linger.ms=100", "buffer.memory=268435456", "max.request.size=8388608", "send.buffer.bytes=-1"}},
	{"java-tuned-zstd", []string{"batch.size=1000000", "linger.ms=100", "buffer.memory=268435456", "max.request.size=8388608", "send.buffer.bytes=-1", "compression.type=zstd"}},
}

// A kafkaBench is a broker that is reached directly by a consumer, and over a link by the producers.
type kafkaBench struct {
	programs
	relay, relayed     string // addresses of the link's two ends
	consumer, producer *kafka.Client
	topics             int
}

// BenchmarkKafka drains a backlog to Kafka over the link of BenchmarkWAN. Kafka's producer then sends the same records.
func BenchmarkKafka(b *testing.B) {
	script := apacheScript(b)
	if script == "" {
		b.Skip("needs a JDK and Maven")
	}
	b.Setenv("HEAP", "2g")
	k := &kafkaBench{programs: buildPrograms(b), relay: harness.FreeAddrTB(b), relayed: harness.FreeAddrTB(b)}
	broker := kafka.StartBroker(b, script, []kafka.Listener{{Name: "RELAYED", Protocol: "PLAINTEXT", Listen: k.relayed, Advertised: k.relay}})
	k.consumer, k.producer = kafka.StartClient(b, script, broker.Address), kafka.StartClient(b, script, broker.Address)
	bodies := slices.Repeat(readings(), 5)
	for round := range *rounds + 1 {
		name := fmt.Sprintf("round-%d", round)
		if round == 0 {
			name = "warm-up"
		}
		for _, partitions := range []int{1, 4} {
			b.Run(fmt.Sprintf("%s/partitions-%d", name, partitions), func(b *testing.B) { k.compare(b, partitions, bodies) })
		}
	}
}

func (k *kafkaBench) compare(b *testing.B, partitions int, bodies []string) {
	var drained string
	var sluice float64
	b.Run("sluice", func(b *testing.B) {
		drained = k.newTopic(b, partitions)
		fillSidecar(b, k.programs, fmt.Sprintf(`kind: kafka, url: "kafka://%s", topic: %s`, k.relay, drained), bodies)
		sluice = k.measure(b, drained, len(bodies), func() {})
	})
	for _, p := range javaProducers {
		b.Run(p.name, func(b *testing.B) {
			count := len(bodies)
			if p.settings == nil {
				count /= 50
			}
			if stored := k.producer.Load(b, drained); stored != len(bodies) {
				b.Fatalf("Kafka has %d of %d records", stored, len(bodies))
			}
			topic := k.newTopic(b, partitions)
			rate := k.measure(b, topic, count, func() { k.producer.Produce(b, topic, count, append(p.settings, "bootstrap.servers="+k.relay)...) })
			b.ReportMetric(sluice/rate, "sluice/this")
		})
	}
}

func (k *kafkaBench) newTopic(b *testing.B, partitions int) string {
	k.topics++
	name := fmt.Sprintf("t%d", k.topics)
	k.consumer.CreateTopic(b, name, partitions)
	return name
}

// measure opens the link, and returns the rate from its first byte until a read_committed consumer has count records.
func (k *kafkaBench) measure(b *testing.B, topic string, count int, send func()) float64 {
	l := startLink(b, k.relay, k.relayed)
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(send)
	await(b, "the first byte", func() bool { return l.bytes.Load() > 0 })
	began := time.Now()
	k.consumer.Await(b, topic, 1)
	first := time.Since(began)
	k.consumer.Await(b, topic, count)
	rate := float64(count) / time.Since(began).Seconds()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(rate, "msg/s")
	b.ReportMetric(first.Seconds(), "s-to-first")
	b.ReportMetric(float64(l.bytes.Load())/float64(count), "link-B/msg")
	return rate
}
