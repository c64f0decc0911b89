//go:build release

package release

import (
	"slices"
	"strings"
	"testing"
)

// TestTokenKeepsItsRights joins with a released token at each kind of core, and then upgrades both ends.
func TestTokenKeepsItsRights(t *testing.T) {
	t.Parallel()
	eachMix(t, since(thirdRelease), func(t *testing.T, released, coreVersion, edgeVersion *version) {
		c := startGatewayCore(t, coreVersion)
		connect(t, c.broker, admin).createTopics(1, "payroll", "prices")
		c.awaitRoutes("payroll", "prices")
		e := newForwardingEdge(t, "rocketmq", "sluice://"+c.link.address)
		e.editConfig("  routes: [{topics: [readings]", "  downlinks: {prices: {upstream: hub, from: prices}}\n  routes: [{topics: [readings, payroll]")
		check(t, join(t, edgeVersion, c.token(released, "--id", "shop", "--topics", "readings", "--receive", "prices"), e.data))
		e.start(edgeVersion)
		connect(t, e.rocketmq, admin).createTopics(1, "prices")
		e.post("payroll", "denied")
		var sent []string
		use := func(body string) {
			sent = append(sent, body)
			e.awaitDownlink()
			broker := connect(t, c.broker, admin)
			e.post("readings", body)
			broker.expect("readings", sent...)
			broker.send("prices", body)
			connect(t, e.rocketmq, admin).expect("prices", sent...)
			e.awaitCause("payroll")
			e.awaitBacklog(1)
		}
		use("before")
		e.Stop()
		c.Stop()
		c.start(current)
		c.awaitRoutes("readings", "payroll", "prices")
		e.start(current)
		use("after")
	})
}

// TestAddedGroupOfAnotherVersion adds a group to a core that has a name server, a gateway and a master.
func TestAddedGroupOfAnotherVersion(t *testing.T) {
	t.Parallel()
	eachMix(t, only(newest), func(t *testing.T, released, first, second *version) {
		c := startGatewayCore(t, first)
		kept, stolen, used := c.enroll(released, "kept"), c.enroll(released, "stolen"), c.token(first)
		check(t, join(t, current, used, t.TempDir()))
		current.run(t, "edge", "revoke", "stolen", "--yes", "-c", c.config)

		added := newCore(t, "  name: added\n"+accessConfig)
		added.useNameServer(c.namesrv)
		added.start(second)
		broker := connect(t, added.broker, admin)
		broker.createTopics(1, "sales")
		c.awaitRoutes("sales")
		for body, e := range map[string]*edge{"kept": kept, "stolen": stolen} {
			e.editConfig("[readings]", "[sales]")
			e.start(current)
			e.post("sales", body)
		}
		stolen.awaitCause("revoked")
		broker.expect("sales", "kept")
		if err := join(t, current, used, t.TempDir()); err == nil || !strings.Contains(err.Error(), "used up") {
			t.Errorf("a join with a used token returned %v", err)
		}
		check(t, join(t, current, c.token(current), t.TempDir()))
	})
}

// eachMix runs a test with two hosts of each of some releases. For the newest release, it also gives each host in turn
// the working tree.
func eachMix(t *testing.T, some []*version, test func(t *testing.T, released, a, b *version)) {
	eachRelease(t, some, func(t *testing.T, released *version) {
		mixes := [][2]*version{{released, released}}
		if released == newest {
			mixes = append(mixes, [2]*version{released, current}, [2]*version{current, released})
		}
		for _, mix := range mixes {
			t.Run(mix[0].name+", "+mix[1].name, func(t *testing.T) {
				t.Parallel()
				test(t, released, mix[0], mix[1])
			})
		}
	})
}

func (e *edge) awaitCause(text string) {
	e.t.Helper()
	e.awaitStatus("a problem with "+text, func(s edgeStatus) bool {
		return slices.ContainsFunc(s.Health, func(p problem) bool { return strings.Contains(p.Cause, text) })
	})
}
