//go:build release

package release

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// upgradeAdvice is what an edge that is too old must show in its own status.
const upgradeAdvice = "upgrade Sluice on the edge"

// refusedReleases returns the releases to test that have a gateway, and that a core recognizes without a version name.
func refusedReleases() []*version {
	return slices.DeleteFunc(slices.Clone(since(thirdRelease)), func(v *version) bool { return v.includes(fifthRelease) })
}

// TestGatewayRefusesAnEdgeThatIsTooOld upgrades a core under an enrolled edge, which has no token to join again.
func TestGatewayRefusesAnEdgeThatIsTooOld(t *testing.T) {
	t.Parallel()
	eachRelease(t, refusedReleases(), func(t *testing.T, released *version) {
		c := startGatewayCore(t, released)
		e := c.enroll(released, "ship")
		e.start(released)
		e.post("readings", "forwarded")
		e.awaitBacklog(0)
		c.Stop()
		c.start(current)
		c.awaitRoutes("readings", "commands")
		await(t, "the refusal at the core", func() bool { return c.hasProblem("edge-too-old") })
		expectBacklogUntilUpgrade(t, e, c.core, "forwarded")
	})
}

// TestBrokerRefusesAnEdgeThatIsTooOld connects an edge without a gateway.
func TestBrokerRefusesAnEdgeThatIsTooOld(t *testing.T) {
	t.Parallel()
	eachRelease(t, refusedReleases(), func(t *testing.T, released *version) {
		c := newCore(t, "")
		c.startHub(current)
		e := newEdge(t, fmt.Sprintf(`
  upstreams: {hub: {kind: rocketmq, namesrv: [%q], backoff: {min: 50ms, max: 1s}}}
  routes: [{topics: [readings], upstream: hub}]
`, c.namesrv))
		e.start(released)
		await(t, "the refusal in the list of edges", func() bool {
			return strings.Contains(current.run(t, "edge", "list", "-n", c.namesrv), "edge-too-old")
		})
		expectBacklogUntilUpgrade(t, e, c)
	})
}

// expectBacklogUntilUpgrade checks that a refused edge keeps new messages, and delivers each once after its upgrade.
func expectBacklogUntilUpgrade(t *testing.T, e *edge, c *core, forwarded ...string) {
	backlog := numbered("backlog", 10)
	e.post("readings", backlog...)
	e.awaitStatus("a failed attempt to forward", func(s edgeStatus) bool {
		return slices.ContainsFunc(s.Health, func(p problem) bool {
			return strings.HasPrefix(p.Code, "upstream-") && strings.Contains(p.Cause, upgradeAdvice)
		})
	})
	e.awaitBacklog(len(backlog))
	broker := connect(t, c.broker, admin)
	if stored := broker.pull("readings", 0); len(stored) != len(forwarded) {
		t.Fatalf("the core has %d messages, want %d", len(stored), len(forwarded))
	}

	e.Stop()
	e.start(current)
	broker.expect("readings", slices.Concat(forwarded, backlog)...)
	e.awaitDelivered()
}
