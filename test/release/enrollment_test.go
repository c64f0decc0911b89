//go:build release

package release

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

// TestEnrolledEdgeUpgrade continues with the identity that a released edge got from a released core. The edge has no
// token with which it could join again, and the core has messages that the edge counts as unacknowledged.
func TestEnrolledEdgeUpgrade(t *testing.T) {
	t.Parallel()
	eachLinkUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown, next linkVersions) {
		c := startGatewayCore(t, released)
		e := c.enroll(released, "plant-7")
		e.start(released)
		broker, local := connect(t, c.broker, admin), connect(t, e.rocketmq, admin)
		local.createTopics(1, "commands")
		e.awaitDownlink()
		forwarded, unacknowledged, backlog := numbered("forwarded", 10), numbered("unacknowledged", 10), numbered("backlog", 10)
		e.post("readings", forwarded...)
		e.awaitBacklog(0)
		broker.send("commands", "received")
		local.expect("commands", "received")

		c.link.dropResponses.Store(true)
		e.post("readings", unacknowledged...)
		c.link.awaitUnacknowledged(broker, len(forwarded))
		broker.send("commands", "waiting")
		how.stop(c.Child)
		e.post("readings", backlog...)
		e.awaitBacklog(len(unacknowledged) + len(backlog))
		how.stop(e.Child)

		c.link.dropResponses.Store(false)
		c.start(next.core)
		c.awaitRoutes("readings", "commands")
		e.start(next.edge)
		broker, local = connect(t, c.broker, admin), connect(t, e.rocketmq, admin)
		e.post("readings", "after")
		want := slices.Concat(forwarded, unacknowledged, backlog, []string{"after"})
		expectForwarded(t, "plant-7", local.expect("readings", want...), broker.expect("readings", want...))
		broker.send("commands", "after")
		local.expect("commands", "received", "waiting", "after")
		e.awaitDelivered()
	})
}

// TestEnrollmentsUpgrade checks that an upgraded core accepts and rejects the same tokens and edges as before.
func TestEnrollmentsUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(thirdRelease), func(t *testing.T, released *version, how shutdown) {
		c := startGatewayCore(t, released)
		threeUses, revoked := c.token(released, "--uses", "3"), c.token(released)
		check(t, join(t, released, threeUses, t.TempDir()))
		stolen := c.enroll(released, "stolen")
		released.run(t, "edge", "revoke", "stolen", "--yes", "-c", c.config)
		released.run(t, "edge", "revoke", revoked, "--yes", "-c", c.config)
		how.stop(c.Child)

		c.start(current)
		c.awaitRoutes("readings")
		check(t, join(t, released.peer(), threeUses, t.TempDir()))
		check(t, join(t, current, threeUses, t.TempDir()))
		for cause, token := range map[string]string{"used up": threeUses, "revoked": revoked} {
			if err := join(t, current, token, t.TempDir()); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("a join with a token that is %s returned %v", cause, err)
			}
		}
		stolen.start(current)
		stolen.post("readings", "rejected")
		stolen.awaitStatus("the revocation", func(s edgeStatus) bool {
			return slices.ContainsFunc(s.Health, func(p problem) bool { return strings.Contains(p.Cause, "revoked") })
		})
	})
}

// A gatewayCore is a core that edges join and reach through a proxy.
type gatewayCore struct {
	*core
	link *proxy
}

func startGatewayCore(t *testing.T, v *version) gatewayCore {
	c := newGatewayCore(t, v)
	c.startWithTopics(v)
	return c
}

// newGatewayCore returns a core whose authority a version has created.
func newGatewayCore(t *testing.T, v *version) gatewayCore {
	dir, gateway := t.TempDir(), harness.FreeAddr(t)
	link := startProxy(t, gateway, anyBytes, "")
	v.run(t, "init", "--address", link.address, "-c", filepath.Join(dir, "core.yaml"))
	c := newCore(t, accessConfig+fmt.Sprintf("gateway: {listen: %q, advertise: %q, authority: %q}\n", gateway, link.address, filepath.Join(dir, "authority.pem")))
	return gatewayCore{c, link}
}

func (c gatewayCore) startWithTopics(v *version) {
	c.t.Helper()
	c.start(v)
	connect(c.t, c.broker, admin).createTopics(1, "readings", "commands")
	c.awaitRoutes("readings", "commands")
}

func (c gatewayCore) token(v *version, flags ...string) string {
	return strings.TrimSpace(v.run(c.t, append([]string{"edge", "token", "-c", c.config}, flags...)...))
}

// enroll returns an edge that has joined and has not run yet.
func (c gatewayCore) enroll(v *version, id string) *edge {
	e := newForwardingEdge(c.t, "rocketmq", "sluice://"+c.link.address)
	e.editConfig("  routes:", "  downlinks: {commands: {upstream: hub, from: commands}}\n  routes:")
	check(c.t, join(c.t, v, c.token(v, "--id", id), e.data))
	return e
}

// awaitListed waits until the output of a version's 'edge list' matches a pattern.
func (c gatewayCore) awaitListed(v *version, pattern string) {
	c.t.Helper()
	eventually(c.t, func() error {
		list, err := output(v.command(bounded(c.t), c.t, "edge", "list", "-c", c.config))
		if err == nil && !regexp.MustCompile(pattern).MatchString(list) {
			err = fmt.Errorf("no match for %q in:\n%s", pattern, list)
		}
		return err
	})
}

// join puts an identity into a data directory.
func join(t *testing.T, v *version, token, data string) error {
	_, err := output(v.command(bounded(t), t, "join", token, "--data", data))
	return err
}
