//go:build release

package release

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// unmanagedRelease enrolls edges, and knows no calls from the core.
const unmanagedRelease = thirdRelease

func TestReleasedEdgeIsTooOldToManage(t *testing.T) {
	t.Parallel()
	released := exactly(t, unmanagedRelease)
	c := startGatewayCore(t, current)
	e := c.enroll(released, "plant-7")
	e.start(released)
	c.awaitListed(current, `plant-7 +online .* too old`)

	c.expectFailure("edge plant-7 is too old", "status", "--edge", "plant-7")
	c.expectFailure("edge plant-7 is too old", "dlq", "replay", "--all", "--edge", "plant-7")
	c.expectFailure("skipped plant-7: too old", applyToAll(t)...)
	e.post("readings", "forwarded")
	connect(t, c.broker, admin).expect("readings", "forwarded")

	// An upgrade grants nothing. The roll-out arrives once the owner allows it.
	e.Stop()
	e.start(current)
	c.awaitListed(current, `plant-7 .* remote: off`)
	c.expectFailure("has sidecar.remote: off", "status", "--edge", "plant-7")
	e.Stop()
	e.start(current, "--set", "sidecar.remote=manage", "--set", "reload.window=1s")
	c.awaitListed(current, `plant-7 .*  1-[0-9a-f]{4} `)
}

func TestManagedEdgeWorksWithReleasedCore(t *testing.T) {
	t.Parallel()
	released := exactly(t, unmanagedRelease)
	c := startGatewayCore(t, released)
	e := c.enroll(current, "plant-7")
	e.start(current, "--set", "sidecar.remote=manage")
	e.post("readings", "forwarded")
	connect(t, c.broker, admin).expect("readings", "forwarded")
	c.awaitListed(released, `plant-7 +online `) // without a report, the state is "unreported"
	e.awaitDelivered()

	c.expectFailure("no broker can call edges", "status", "--edge", "plant-7")
	c.expectFailure("no broker can call edges", applyToAll(t)...)
}

func applyToAll(t *testing.T) []string {
	return []string{"edge", "apply", tempFile(t, "overlay.yaml", "log: {level: debug}"), "--edges", "*", "--yes"}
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

// expectFailure runs a command of the working tree at the core, which must fail and name a cause.
func (c gatewayCore) expectFailure(cause string, args ...string) {
	c.t.Helper()
	_, err := output(current.command(bounded(c.t), c.t, append(args, "-c", c.config)...))
	if err == nil || !strings.Contains(err.Error(), cause) {
		c.t.Errorf("sluice %q returned %v, want a failure with %q", args, err, cause)
	}
}
