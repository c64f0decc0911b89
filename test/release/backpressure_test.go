//go:build release

package release

import (
	"fmt"
	"slices"
	"testing"
)

// TestReleasedEdgeWaitsForACoreThatIsShortOfSpace checks that the newest release retries the rejected topic without dead
// letters or duplicates, and meanwhile forwards another.
func TestReleasedEdgeWaitsForACoreThatIsShortOfSpace(t *testing.T) {
	t.Parallel()
	eachRelease(t, only(newest), func(t *testing.T, released *version) {
		hub := newCore(t, "")
		c := newForwardingCore(t, hub)
		c.editConfig("segment: 256KiB", "segment: 256KiB, max_bytes: 1MiB")
		c.start(current)
		broker := connect(t, c.broker, admin)
		broker.createTopics(1, "readings", "other")
		c.awaitRoutes("readings", "other")
		e := newEdge(t, fmt.Sprintf(`
  upstreams:
    core: {kind: rocketmq, namesrv: [%q], timeout: 1m, batch: {messages: 8}, backoff: {min: 50ms, max: 1s}}
  routes: [{topics: ["*"], upstream: core}]
`, c.namesrv))
		e.start(released)
		bodies := numbered("backlog", 270)
		for batch := range slices.Chunk(bodies, 30) {
			e.post("readings", batch...)
		}
		await(t, "a core that makes edges wait", func() bool { return c.hasProblem("edges-waiting") })
		e.post("other", "goes on")
		broker.expect("other", "goes on")

		hub.startHub(current)
		connect(t, hub.broker, admin).expect("readings", bodies...)
		e.awaitDelivered()
		if gaps := c.control().gaps(); len(gaps) > 0 {
			t.Errorf("the core has the gap records %+v", gaps)
		}
	})
}
