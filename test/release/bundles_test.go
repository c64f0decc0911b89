//go:build release

package release

import (
	"fmt"
	"slices"
	"testing"
)

// TestDeadLetterBundlesUpgrade leaves a bundle of refused messages, and one whose replay an outage has interrupted.
func TestDeadLetterBundlesUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fourthRelease), func(t *testing.T, released *version, how shutdown) {
		c := newCore(t, "")
		c.start(released)
		connect(t, c.broker, admin).createTopics(1, "readings")
		c.awaitRoutes("readings")
		e := c.newDirectEdge()
		e.start(released, fewDeadLetters...)
		bodies := e.causeBundles("readings", 2)
		c.Stop()
		replayed := e.bundles()[0]
		e.control.call("POST /v1/dlq/replay", fmt.Sprintf(`{"ids":[%d]}`, replayed.ID))
		await(t, "the first messages to leave the replayed bundle", func() bool { return e.bundles()[0].Offset > replayed.Offset })
		letters, edgeID := e.control.deadLetters(), e.awaitStatus("the id", func(edgeStatus) bool { return true }).Edge
		how.stop(e.Child)
		e.expectFiles("dead-letters/*.bundle", "dead-letters/*.folded")

		e.start(current)
		if got := e.control.deadLetters(); !slices.Equal(got, letters) {
			t.Fatalf("the dead letters are %+v, want %+v", got, letters)
		}
		c.editConfig("max_message: 8KiB", "max_message: 64KiB")
		c.start(current)
		broker := connect(t, c.broker, admin)
		broker.expect("readings", bodies[:1+replayed.More]...)
		// A replay of all would send the single letters before the bundle of older messages.
		current.run(t, "dlq", "replay", fmt.Sprint(e.bundles()[0].ID), "--wait", "1m", "--data", e.data)
		current.run(t, "dlq", "replay", "--all", "--wait", "1m", "--data", e.data)
		e.post("readings", "after")
		bodies = append(bodies, "after")
		expectForwarded(t, edgeID, connect(t, e.rocketmq, admin).expect("readings", bodies...), broker.expect("readings", bodies...))
		e.awaitStatus("no dead letter and no gap", func(s edgeStatus) bool { return s.DeadLetters.Messages == 0 && s.Gaps.Records == 0 })
	})
}

// smallestBundle is the least number of refused letters that an edge bundles.
const smallestBundle = 64

// fewDeadLetters has the flags with which an edge bundles its dead letters early.
var fewDeadLetters = []string{"--set", fmt.Sprint("sidecar.dead_letters.max_messages=", smallestBundle+4)}

// causeBundles posts messages that a core rejects, until an edge with fewDeadLetters has n bundles. It returns the bodies.
func (e *edge) causeBundles(topic string, n int) (bodies []string) {
	e.t.Helper()
	for len(e.bundles()) < n {
		batch := make([]string, smallestBundle/4)
		for i := range batch {
			batch[i] = fmt.Sprint(len(bodies)+i, " ", oversized)
		}
		e.post(topic, batch...)
		e.awaitBacklog(0)
		bodies = append(bodies, batch...)
	}
	return bodies
}

func (e *edge) bundles() []deadLetter {
	return slices.DeleteFunc(e.control.deadLetters(), func(l deadLetter) bool { return l.More == 0 })
}
