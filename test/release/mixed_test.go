//go:build release

package release

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/sidecar/status"
)

// TestMixedVersions forwards between different versions. The broker is restarted, and in some cases
// upgraded, while it has messages that the running sidecar counts as unacknowledged.
func TestMixedVersions(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, only(newest), func(t *testing.T, released *version, how shutdown) {
		for _, v := range []struct{ edge, core, restarted *version }{
			{current, released, released}, {released, current, current}, {current, released, current}, {released, released, current},
		} {
			t.Run(fmt.Sprintf("%s edge, %s then %s core", v.edge.name, v.core.name, v.restarted.name), func(t *testing.T) {
				t.Parallel()
				c := newCore(t, "  advertise: PROXY\n")
				link := startProxy(t, c.broker, rocketMQFrame, "")
				c.editConfig("PROXY", link.address)
				c.start(v.core)
				forwardThroughRestart(t, v.edge, c, link, func() {
					how.stop(c.Child)
					link.dropResponses.Store(false)
					c.start(v.restarted)
				})
			})
		}
	})
}

func forwardThroughRestart(t *testing.T, edgeVersion *version, c *core, link *proxy, restart func()) {
	topics := []string{"default", "zstd"}
	broker := connect(t, c.broker, admin)
	broker.createTopics(1, topics...)
	c.awaitRoutes(topics...)
	// Small batches, so that several are in flight.
	e := newEdge(t, fmt.Sprintf(`
  upstreams:
    core: {kind: rocketmq, namesrv: [%q], timeout: 1m, batch: {messages: 8}, backoff: {min: 50ms, max: 1s}}
  routes: [{topics: ["*"], upstream: core}]
  streams: [{name: zstd, topics: [zstd], compression: zstd}]
`, c.namesrv))
	e.start(edgeVersion)
	drained := func(s edgeStatus) bool { return s.Backlog == 0 }

	forwarded, unacknowledged, last := numbered("forwarded", 50), numbered("unacknowledged", 50), numbered("after", 50)
	for _, topic := range topics {
		e.post(topic, forwarded...)
	}
	edgeID := e.awaitStatus("the first messages", drained).Edge

	link.dropResponses.Store(true)
	for _, topic := range topics {
		e.post(topic, unacknowledged...)
	}
	await(t, "an unacknowledged message at the broker", func() bool {
		return slices.ContainsFunc(topics, func(topic string) bool { return len(broker.pull(topic, len(forwarded))) > 0 })
	})
	restart()

	broker, local := connect(t, c.broker, admin), connect(t, e.rocketmq, admin)
	want := slices.Concat(forwarded, unacknowledged, last)
	for _, topic := range topics {
		e.post(topic, last...)
		expectForwarded(t, edgeID, local.expect(topic, want...), broker.expect(topic, want...))
	}
	e.awaitStatus("the last messages", drained)
	// A fall back to plain sends would report ranges.
	report := decode[status.Report](t, e.control.call("GET /v1/status", ""))
	if ranges := report.Upstreams[0].Sender.Ranges; report.Status != storestatus.OK || len(ranges) > 0 {
		t.Errorf("the status is %s %q with ranges %+v, want ok and none", report.Status, report.Problems, ranges)
	}
	edgeVersion.run(t, "reconcile", "--data", e.data) // fails unless both sides have the same messages
}
