//go:build release

package release

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestRolloutsUpgrade continues the roll-outs of a released core, and the overlay of a released edge.
func TestRolloutsUpgrade(t *testing.T) {
	t.Parallel()
	eachLinkUpgrade(t, since(fourthRelease), func(t *testing.T, released *version, how shutdown, next linkVersions) {
		c := startGatewayCore(t, released)
		e, offline := c.enrollManaged(released, "shop-1"), c.enrollManaged(released, "shop-2")
		e.start(released)
		c.awaitListed(released, `shop-1 +online `)
		c.apply(released, budgetOverlay(10))
		c.apply(released, budgetOverlay(20), "--wave", "2", "--allow-drop")
		c.apply(released, unfitOverlay, "--no-wait")
		await(t, "the stop of the roll-out", func() bool { return c.rollouts(released)[0].Stop.Edge == "shop-1" })
		before := c.rollouts(released)
		how.stop(c.Child)
		how.stop(e.Child)

		// The edge needs no core for its overlay, and the core needs no edge for its list.
		e.start(next.edge)
		e.awaitBudget(20)
		e.Stop()
		c.start(next.core)
		c.awaitRoutes("readings")
		if got := c.rollouts(next.core); !reflect.DeepEqual(got, before) {
			t.Fatalf("the roll-outs are %+v, want %+v", got, before)
		}

		// An edge that returns gets the last file that was not stopped.
		e.start(next.edge)
		offline.start(next.edge)
		offline.awaitBudget(20)
		c.awaitListed(next.core, `shop-1 +online .*  `+before[1].Version)
		c.awaitListed(next.core, `shop-2 +online .*  `+before[1].Version)
		c.expectRemoteCommands(next.core, "shop-1", "daily_budget: 20MiB")

		// Only the core's list has the older file.
		next.core.run(t, "edge", "rollback", before[1].Version, "--yes", "-c", c.config)
		e.awaitBudget(10)
		offline.awaitBudget(10)
	})
}

// TestRunningRolloutUpgrade stops both ends while an edge of the first wave tests an overlay.
func TestRunningRolloutUpgrade(t *testing.T) {
	t.Parallel()
	eachLinkUpgrade(t, since(fourthRelease), func(t *testing.T, released *version, how shutdown, next linkVersions) {
		c := startGatewayCore(t, released)
		e := c.enrollManaged(released, "shop-1")
		e.start(released, "--set", "reload.window=1m")
		c.awaitListed(released, `shop-1 +online `)
		c.apply(released, budgetOverlay(10), "--no-wait")
		e.awaitBudget(10)
		how.stop(c.Child)
		how.stop(e.Child)

		c.start(next.core)
		c.awaitRoutes("readings")
		e.start(next.edge)
		c.awaitListed(next.core, `shop-1 +online .*  `+c.rollouts(next.core)[0].Version+` `)
		e.awaitBudget(10)
	})
}

// TestOverlayWithRenamedKeysReachesAReleasedEdge uses a released core too, because any master may send the order.
func TestOverlayWithRenamedKeysReachesAReleasedEdge(t *testing.T) {
	t.Parallel()
	const overlay = "sidecar:\n  inputs.http.limits: {messages: 77}\n  routes: [{topics: [readings], upstream: hub, set: [site=a]}]\n"
	eachRelease(t, only(newest), func(t *testing.T, released *version) {
		c := startGatewayCore(t, released)
		c.enrollManaged(released, "shop-1").start(released)
		c.awaitListed(released, `shop-1 +online `)
		c.apply(current, overlay)
		c.expectRemoteCommands(current, "shop-1", "http.limits.messages: 77")
		c.expectRemoteCommands(current, "shop-1", "set: [site=a]")
		if got := current.run(t, "edge", "rollouts", "1", "-c", c.config); got != overlay {
			t.Errorf("the roll-out's file is %q, want %q", got, overlay)
		}
	})
}

// TestOverlayWithOldKeyNamesUpgrade continues a roll-out that a released core and edge have stored with the old names.
func TestOverlayWithOldKeyNamesUpgrade(t *testing.T) {
	t.Parallel()
	const overlay = "sidecar:\n  inputs: {http: {limits: {messages: 77}}}\n  routes: [{topics: [readings], upstream: hub, set: [site=a]}]\n"
	eachRelease(t, since(fourthRelease), func(t *testing.T, released *version) {
		c := startGatewayCore(t, released)
		e := c.enrollManaged(released, "shop-1")
		offline := c.enrollManaged(released, "shop-2")
		e.start(released)
		c.awaitListed(released, `shop-1 +online `)
		written := overlay
		if !released.includes(fifthRelease) {
			written = toOldKeys.Replace(overlay)
		}
		c.apply(released, written)
		version := c.rollouts(released)[0].Version
		e.Stop()
		c.Stop()

		// One edge has the overlay from its store, and the other gets it from the core's.
		c.start(current)
		c.awaitRoutes("readings")
		e.start(current)
		offline.start(current)
		for _, id := range []string{"shop-1", "shop-2"} {
			c.awaitListed(current, id+` +online .*  `+version)
			// Until an edge has connected, the restarted core lists it by its saved report.
			eventually(t, func() error {
				_, err := output(current.command(bounded(t), t, "status", "--edge", id, "-c", c.config))
				return err
			})
			c.expectRemoteCommands(current, id, "http.limits.messages: 77")
			c.expectRemoteCommands(current, id, "set: [site=a]")
		}
		if got := current.run(t, "edge", "rollouts", version, "-c", c.config); got != overlay {
			t.Errorf("the roll-out's file is %q, want %q", got, overlay)
		}
	})
}

// budgetOverlay returns an overlay that sets the daily budget, in MiB.
func budgetOverlay(budget int) string {
	return fmt.Sprintf("# A budget for the link.\nsidecar: {upstreams: {hub: {daily_budget: %dMiB}}}\n", budget)
}

// unfitOverlay is valid, and an edge rejects it.
const unfitOverlay = "sidecar: {upstreams: {missing: {daily_budget: 30MiB}}}\n"

// awaitBudget waits until a budgetOverlay is in force.
func (e *edge) awaitBudget(budget int) {
	e.t.Helper()
	e.awaitStatus(fmt.Sprintf("a daily budget of %d MiB", budget), func(s edgeStatus) bool { return s.Upstreams[0].DailyBudget == budget<<20 })
}

// enrollManaged returns an edge that has joined, and lets the core configure it.
func (c gatewayCore) enrollManaged(v *version, id string) *edge {
	e := c.enroll(v, id)
	e.editConfig("  routes:", "  remote: manage\n  routes:")
	e.editConfig("watch: false", "watch: false, window: 1s")
	return e
}

// apply rolls out an overlay to all shops, and returns the command's output.
func (c gatewayCore) apply(v *version, overlay string, flags ...string) string {
	c.t.Helper()
	args := []string{"edge", "apply", tempFile(c.t, "overlay.yaml", overlay), "--edges", "shop-*", "--yes", "-c", c.config}
	return v.run(c.t, append(args, flags...)...)
}

// rollout has the stored fields of a roll-out.
type rollout struct {
	Version, Text, Undoes, User, Time string
	Edges                             []string
	Wave                              int
	AllowDrop                         bool `json:"allow_drop"`
	Stop                              struct{ Edge, Cause string }
}

// rollouts returns the roll-outs, newest first.
func (c gatewayCore) rollouts(v *version) []rollout {
	c.t.Helper()
	return decode[[]rollout](c.t, v.run(c.t, "edge", "rollouts", "--json", "-c", c.config))
}

// expectRemoteCommands runs the commands that read from an edge through the core.
func (c gatewayCore) expectRemoteCommands(v *version, id, setting string) {
	c.t.Helper()
	for _, command := range []struct {
		args []string
		want string
	}{
		{[]string{"status", "--edge", id}, "edge " + id},
		{[]string{"config", "show", "--edge", id}, setting},
		{[]string{"edge", "logs", id}, "level=INFO"},
		{[]string{"edge", "apply", tempFile(c.t, "overlay.yaml", budgetOverlay(40)), "--edges", id, "--dry-run"}, "-> 40MiB"},
	} {
		if got := v.run(c.t, slices.Concat(command.args, []string{"-c", c.config})...); !strings.Contains(got, command.want) {
			c.t.Errorf("sluice %q prints no %q:\n%s", command.args, command.want, got)
		}
	}
}
