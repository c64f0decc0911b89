package bench

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/testbin"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/test/harness"
)

const (
	roundTrip = 200 * time.Millisecond
	backlog   = 200_000
	fillBatch = 1000
	topic     = "t"
)

// A setup stores the bodies at an edge and opens the link. stored counts the messages at the other end.
type setup func(b *testing.B, p programs, bodies []string) (l *link, stored func() int)

// BenchmarkWAN drains a backlog of small readings over a link with a long round trip. All programs have
// their default settings. Each iteration starts new servers, and is timed from the first arrival.
func BenchmarkWAN(b *testing.B) {
	p, bodies := buildPrograms(b, testbin.NATSServer), readings()
	for _, c := range []struct {
		name  string
		start setup
	}{
		{"nats-leaf", leafToHub},
		{"sluice", sidecarToSluice},
		{"sluice-gateway", sidecarToGateway},
		{"jetstream-pipelined", sidecarToJetStream(false)},
		{"jetstream-atomic", sidecarToJetStream(true)},
	} {
		b.Run(c.name, func(b *testing.B) {
			var rates, linkBytes float64
			for range b.N {
				l, stored := c.start(b, p, bodies)
				rates += drainRate(b, backlog, stored)
				linkBytes += float64(l.bytes.Load())
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(rates/float64(b.N), "msg/s")
			b.ReportMetric(linkBytes/float64(b.N*backlog), "link-B/msg")
		})
	}
}

func drainRate(b *testing.B, backlog int, stored func() int) float64 {
	var first, last int
	await(b, "the first message", func() bool { first = stored(); return first > 0 })
	began := time.Now()
	await(b, "the last message", func() bool { last = stored(); return last >= backlog })
	if last != backlog || first == last {
		b.Fatalf("counted %d messages and then %d; want a part of the backlog and then all %d", first, last, backlog)
	}
	return float64(last-first) / time.Since(began).Seconds()
}

// readings returns JSON bodies of 102 bytes on average, the same in every run.
func readings() []string {
	rng := rand.New(rand.NewPCG(1, 1))
	bodies := make([]string, backlog)
	for i := range bodies {
		bodies[i] = reading(rng, i, 25*int64(i))
	}
	return bodies
}

// reading returns body number n, which was taken some milliseconds after the first.
func reading(rng *rand.Rand, n int, millis int64) string {
	return fmt.Sprintf(`{"device": "pump-%02d", "ts": %d, "temp": %.1f, "bar": %.2f, "rpm": %d, "state": "running"}`,
		n%40, 1790000000000+millis, 60+4*rng.NormFloat64(), 5+0.3*rng.NormFloat64(), 1400+rng.IntN(101))
}

// fillSidecar starts a sidecar whose upstream is unreachable, sends it the bodies, and returns its HTTP address. The short back-off
// only shortens the wait for the first arrival.
func fillSidecar(b *testing.B, p programs, upstreamKeys string, bodies []string) (input string) {
	return fillSidecarByKey(b, p, upstreamKeys, bodies, 0)
}

// fillSidecarByKey is fillSidecar with a number of ordering keys, which the bodies take in turn. 0 means none.
func fillSidecarByKey(b *testing.B, p programs, upstreamKeys string, bodies []string, keys int) (input string) {
	input = freeAddress(b)
	p.startSluice(b, input, fmt.Sprintf(`
roles: [sidecar]
sidecar:
  inputs: {rocketmq: {listen: %q}, http: {listen: %q}}
  upstreams: {core: {%s, backoff: {min: 1s, max: 1s}}}
  routes: [{topics: ["*"], upstream: core}]
`, freeAddress(b), input, upstreamKeys))
	for batch := range slices.Chunk(bodies, fillBatch) {
		var lines bytes.Buffer
		for i, body := range batch {
			var key string
			if keys > 0 {
				key = fmt.Sprintf(`,"ordering_key":"pump-%02d"`, i%keys)
			}
			fmt.Fprintf(&lines, "{\"body\":%q%s}\n", body, key)
		}
		resp, err := http.Post("http://"+input+"/v1/topics/"+topic+"/messages", "application/x-ndjson", &lines)
		must(b, err)
		must(b, resp.Body.Close())
		if resp.StatusCode != http.StatusOK {
			b.Fatalf("cannot fill the sidecar: %s", resp.Status)
		}
	}
	return input
}

func sidecarToSluice(b *testing.B, p programs, bodies []string) (*link, func() int) {
	namesrv := freeAddress(b)
	fillSidecar(b, p, fmt.Sprintf("kind: rocketmq, namesrv: [%q]", namesrv), bodies)
	broker, relay := freeAddress(b), freeAddress(b)
	l := startLink(b, relay, broker)
	p.startSluice(b, broker, fmt.Sprintf(`
roles: [namesrv, broker]
namesrv: {listen: %[1]q}
broker: {listen: %[2]q, advertise: %[3]q, namesrv: [%[1]q], vip_channel: false}
`, namesrv, broker, relay))
	return l, countStored(b, broker)
}

// sidecarToGateway is sidecarToSluice through a gateway with TLS. Route queries cross the link too.
func sidecarToGateway(b *testing.B, p programs, bodies []string) (*link, func() int) {
	cert, key := fixture.Certificate(b)
	relay := freeAddress(b)
	fillSidecar(b, p, fmt.Sprintf(`kind: rocketmq, url: "wss://%s", tls: {ca: %q}`, relay, cert), bodies)
	broker, gateway := freeAddress(b), freeAddress(b)
	p.startSluice(b, broker, fmt.Sprintf(`
roles: [namesrv, broker]
namesrv: {listen: %[1]q}
broker: {listen: %[2]q, namesrv: [%[1]q], vip_channel: false}
gateway: {listen: %[3]q, tls: {cert: %[4]q, key: %[5]q}}
`, freeAddress(b), broker, gateway, cert, key))
	return startLink(b, relay, gateway), countStored(b, broker)
}

// countStored returns a function that counts the topic's messages at a broker.
func countStored(b *testing.B, broker string) func() int {
	conn, err := net.Dial("tcp", broker)
	must(b, err)
	b.Cleanup(func() { must(b, conn.Close()) })
	return func() (n int) {
		for queue := int32(0); ; queue++ {
			resp, err := harness.Exchange(conn, protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic, QueueID: queue}, nil))
			must(b, err)
			// The first message creates the topic, and the broker rejects a queue after its last one.
			if code := resp.ResponseCode(); code == protocol.TopicNotExist || code == protocol.InvalidParameter {
				return n
			}
			must(b, resp.Err())
			var end protocol.OffsetResponse
			must(b, resp.DecodeHeader(&end))
			n += int(end.Offset)
		}
	}
}

func sidecarToJetStream(atomic bool) setup {
	return func(b *testing.B, p programs, bodies []string) (*link, func() int) {
		address, hub := p.startNATS(b, "hub", "")
		stored := createStream(b, hub, jetstream.StreamConfig{Name: "EDGE", Subjects: []string{"EDGE.>"}, AllowAtomicPublish: atomic})
		relay := freeAddress(b)
		fillSidecar(b, p, fmt.Sprintf(`kind: nats, url: "nats://%s", stream: EDGE`, relay), bodies)
		return startLink(b, relay, address), stored
	}
}

// leafToHub has no Sluice in it: a hub's stream takes the stream of a leaf node as its source.
func leafToHub(b *testing.B, p programs, bodies []string) (*link, func() int) {
	leafPort, relay, monitor := freeAddress(b), freeAddress(b), freeAddress(b)
	_, hub := p.startNATS(b, "hub", fmt.Sprintf("leafnodes {listen: %q, no_advertise: true}", leafPort))
	_, leaf := p.startNATS(b, "leaf", fmt.Sprintf("http: %q\nleafnodes {remotes: [{url: \"nats://%s\"}]}", monitor, relay))
	buffered := createStream(b, leaf, jetstream.StreamConfig{Name: "LEAF", Subjects: []string{topic}})
	sent := 0
	for batch := range slices.Chunk(bodies, fillBatch) {
		for _, body := range batch {
			must(b, leaf.Conn().Publish(topic, []byte(body)))
		}
		sent += len(batch)
		await(b, "the leaf node to store a batch", func() bool { return buffered() == sent })
	}
	l := startLink(b, relay, leafPort)
	await(b, "the leaf node to select its compression for this round trip", func() bool {
		resp, err := http.Get("http://" + monitor + server.LeafzPath)
		must(b, err)
		var report server.Leafz
		must(b, json.NewDecoder(resp.Body).Decode(&report))
		must(b, resp.Body.Close())
		return len(report.Leafs) == 1 && report.Leafs[0].Compression == server.CompressionS2Best
	})
	source := &jetstream.StreamSource{Name: "LEAF", Domain: "leaf"}
	return l, createStream(b, hub, jetstream.StreamConfig{Name: "HUB", Sources: []*jetstream.StreamSource{source}})
}

// createStream returns a function that counts the stream's messages.
func createStream(b *testing.B, js jetstream.JetStream, config jetstream.StreamConfig) func() int {
	stream, err := js.CreateStream(b.Context(), config)
	must(b, err)
	return func() int {
		info, err := stream.Info(b.Context())
		must(b, err)
		return int(info.State.Msgs)
	}
}
