package relay

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/test/harness"
)

const toCore = `{kind: rocketmq, namesrv: ["127.0.0.1:9876"]}`

// A site is a network in memory, with Kafka as the destination.
type site struct {
	t       *testing.T
	network *memnet.Network
	kafka   *kafkatest.Cluster
}

func newSite(t *testing.T, topics ...string) *site {
	network := memnet.New()
	return &site{t, network, kafkatest.Start(t, network, kafkatest.Options{Topics: topics})}
}

func (s *site) start(settings ...string) *nodetest.Node {
	return nodetest.Start(s.t, s.network, s.t.TempDir(), settings...)
}

// sidecar starts edge-N, which forwards all to an upstream. Its inputs have the ports N001 (RocketMQ), N002 (HTTP) and N003 (MQTT).
func (s *site) sidecar(n int, upstream string, settings ...string) *nodetest.Node {
	return s.start(append([]string{
		"roles=sidecar", fmt.Sprint("sidecar.edge_id=edge-", n), "sidecar.upstreams.out=" + upstream, `sidecar.routes=[{topics: ["*"], upstream: out}]`,
		fmt.Sprintf("sidecar.inputs.rocketmq.listen=127.0.0.1:%d001", n), "sidecar.inputs.http.listen=" + httpInput(n),
		fmt.Sprintf("sidecar.inputs.mqtt.listen=127.0.0.1:%d003", n), `sidecar.inputs.mqtt.topic_map=[{filter: t, topic: t}]`,
	}, settings...)...)
}

func httpInput(n int) string { return fmt.Sprintf("127.0.0.1:%d002", n) }

func (s *site) toKafka() string { return fmt.Sprintf("{kind: kafka, url: %q}", s.kafka.URL()) }

// post sends JSON lines to an HTTP input.
func post(t *testing.T, network sockets.Network, address, topic, lines string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/v1/topics/"+topic+"/messages", strings.NewReader(lines))
	fixture.Must(t, err)
	request.Header.Set("Content-Type", "application/x-ndjson")
	request.Close = true
	response, err := harness.HTTPClient(network).Do(request)
	fixture.Must(t, err)
	fixture.Must(t, response.Body.Close())
	if response.StatusCode/100 != 2 {
		t.Fatalf("the input responds %s", response.Status)
	}
}

func header(r kafkatest.Record, name string) (value string) {
	for _, h := range r.Headers {
		if h.Key == name {
			value += string(h.Value)
		}
	}
	return value
}

// want waits until a Kafka topic has exactly these bodies, which are sorted, and returns the records in that order.
func (s *site) want(topic string, bodies ...string) (records []kafkatest.Record) {
	s.t.Helper()
	fixture.Eventually(s.t, func() error {
		records = s.kafka.Records(topic)
		slices.SortFunc(records, func(a, b kafkatest.Record) int { return slices.Compare(a.Value, b.Value) })
		var got []string
		for _, r := range records {
			got = append(got, string(r.Value))
		}
		if !slices.Equal(got, bodies) {
			return fmt.Errorf("%s has %q, want %q", topic, got, bodies)
		}
		return nil
	})
	return records
}
