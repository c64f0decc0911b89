//go:build interop

package bench

import (
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/test/harness"
	"github.com/sluicemq/sluice/test/harness/kafka"
)

var kafkaBacklogs = flag.Int("backlogs", 5, "how many backlogs of BenchmarkWAN go to Kafka at once")

const tunedProducer = "batch.size=1000000 linger.ms=100 buffer.memory=268435456 max.request.size=8388608 send.buffer.bytes=-1"

// javaProducers are the settings of Kafka's producer, in addition to acks=all. A slow one sends only a part of the backlog.
var javaProducers = []struct {
	name, settings string
	divisor        int
}{
	{"java-default", "", 50},
	{"java-tuned", tunedProducer, 1},
	{"java-tuned-zstd", tunedProducer + " compression.type=zstd", 1},
}

// A kafkaBench is a broker that producers reach over a link.
type kafkaBench struct {
	programs
	relay, relayed string // addresses of the link's two ends
	client         *kafka.Client
	topics         int // created so far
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
	k.client = kafka.StartClient(b, script, broker.Address)
	bodies := slices.Repeat(readings(), *kafkaBacklogs)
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
	var sluice float64
	b.Run("sluice", func(b *testing.B) {
		topic := k.newTopic(b, partitions)
		edge := harness.Edge{HTTP: fillSidecar(b, k.programs, fmt.Sprintf(`kind: kafka, url: "kafka://%s", topic: %s`, k.relay, topic), bodies)}
		sluice = k.measure(b, len(bodies), func() {
			for deadline := time.Now().Add(5 * time.Minute); ; time.Sleep(25 * time.Millisecond) {
				text, err := edge.Get(b.Context(), "/v1/status")
				must(b, err)
				var report status.Report
				must(b, json.Unmarshal(text, &report))
				if report.Drained() {
					return
				} else if time.Now().After(deadline) {
					b.Fatalf("the sidecar does not drain: %s", report.Line())
				}
			}
		})
		if stored := k.client.Load(b, topic); stored != len(bodies) {
			b.Fatalf("Kafka has %d of %d records", stored, len(bodies))
		}
	})
	if b.Failed() {
		return
	}
	for _, p := range javaProducers {
		b.Run(p.name, func(b *testing.B) {
			topic, count := k.newTopic(b, partitions), len(bodies)/p.divisor
			rate := k.measure(b, count, func() {
				k.client.Produce(b, topic, count, append(strings.Fields(p.settings), "bootstrap.servers="+k.relay)...)
			})
			b.ReportMetric(sluice/rate, "sluice/this")
		})
	}
}

func (k *kafkaBench) newTopic(b *testing.B, partitions int) string {
	k.topics++
	name := fmt.Sprintf("t%d", k.topics)
	k.client.CreateTopic(b, name, partitions)
	return name
}

// measure opens the link, and returns the rate of count messages from its first byte until deliver returns.
func (k *kafkaBench) measure(b *testing.B, count int, deliver func()) float64 {
	l := startLink(b, k.relay, k.relayed)
	began := make(chan time.Time, 1)
	go func() {
		for l.bytes.Load() == 0 && b.Context().Err() == nil {
			time.Sleep(time.Millisecond)
		}
		began <- time.Now()
	}()
	deliver()
	rate := float64(count) / time.Since(<-began).Seconds()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(rate, "msg/s")
	b.ReportMetric(float64(l.bytes.Load())/float64(count), "link-B/msg")
	return rate
}
