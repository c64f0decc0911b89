//go:build release

package release

import (
	"fmt"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

// TestCommandStatesUpgrade continues the states of commands at both ends of a link.
func TestCommandStatesUpgrade(t *testing.T) {
	t.Parallel()
	eachLinkUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown, next linkVersions) {
		c := startGatewayCore(t, released)
		e := c.enrollCommanded(released, "shop-1")
		e.start(released)
		e.awaitDownlink()
		for _, body := range []string{"open", "explode", "close"} {
			c.sendCommand(released, "shop-1", body, "--ttl", "1h", "--wait", "stored")
		}
		local := connect(t, e.rocketmq, admin)
		rejected := local.expect("commands", "open", "explode", "close")[1]
		local.call(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{Group: "readers", Offset: rejected.PhysicalOffset, DelayLevel: -1}, nil)
		local.expect(message.DeadLetterTopic("readers"), "explode")
		local.commitOffset("readers", "commands", 2)
		c.awaitCommands(released, "shop-1", "open consumed", "explode refused", "close stored")
		e.awaitSavedOffset("sidecar", "readers")
		how.stop(e.Child)
		e.expectFiles("lanes/commands.json")
		c.sendCommand(released, "shop-1", "lock")
		how.stop(c.Child)

		// The core needs no edge for the states.
		c.start(next.core)
		c.awaitRoutes("commands")
		c.awaitCommands(next.core, "shop-1", "open consumed", "explode refused", "close stored", "lock waiting")

		e.start(next.edge)
		c.sendCommand(next.core, "shop-1", "after", "--wait", "stored")
		local = connect(t, e.rocketmq, admin)
		local.expect("commands", "open", "explode", "close", "lock", "after")
		local.commitOffset("readers", "commands", 4)
		c.awaitCommands(next.core, "shop-1", "open consumed", "explode refused", "close consumed", "lock consumed", "after stored")
	})
}

// TestFirstCommandUpgrade upgrades a core between the join of an edge and its first start. The edge must get
// exactly the commands that were sent after the join.
func TestFirstCommandUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fifthRelease), func(t *testing.T, released *version, how shutdown) {
		c := startGatewayCore(t, released)
		broker := connect(t, c.broker, admin)
		broker.send("commands", "before the join", message.PropertyTags, "all")
		e := c.enrollCommanded(released, "shop-1")
		c.awaitSaved(subscriptionsFile, `"expected"`)
		broker.send("commands", "after the join", message.PropertyTags, "all")
		how.stop(c.Child)

		c.start(current)
		c.awaitRoutes("commands")
		e.start(current)
		e.awaitDownlink()
		c.sendCommand(current, "shop-1", "after", "--wait", "stored")
		connect(t, e.rocketmq, admin).expect("commands", "after the join", "after")
	})
}

// subscriptionsFile is where a core saves the states of commands, and the edges that have yet to read any.
const subscriptionsFile = "broker/config/consumerFilter.json.missed.json"

// enrollCommanded returns an edge that has joined, and fetches the commands for its id.
func (c gatewayCore) enrollCommanded(v *version, id string) *edge {
	e := c.enroll(v, id)
	e.editConfig("downlinks: {commands: {upstream: hub, from: commands}}", "commands: true")
	return e
}

func (c gatewayCore) sendCommand(v *version, id, body string, flags ...string) {
	c.t.Helper()
	v.run(c.t, append([]string{"edge", "send", id, body, "--timeout", "1m", "-c", c.config}, flags...)...)
}

// awaitCommands waits until the core lists exactly these commands for an edge, each as its body and state.
func (c gatewayCore) awaitCommands(v *version, id string, want ...string) {
	c.t.Helper()
	type list struct {
		Commands []struct{ Body, State string }
	}
	eventually(c.t, func() error {
		var got []string
		for _, command := range decode[list](c.t, v.run(c.t, "edge", "commands", id, "--json", "-c", c.config)).Commands {
			got = append(got, command.Body+" "+command.State)
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("the commands are %q, want %q", got, want)
		}
		return nil
	})
}
