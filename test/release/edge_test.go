//go:build release

package release

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// TestEdgeUpgrade interrupts a released edge and core while they forward, and continues on the same
// stores with one or both of them upgraded.
func TestEdgeUpgrade(t *testing.T) {
	t.Parallel()
	eachLinkUpgrade(t, since(firstRelease), func(t *testing.T, released *version, how shutdown, next linkVersions) {
		testEdgeUpgrade(t, released, how.stop, next.edge, next.core)
	})
}

func testEdgeUpgrade(t *testing.T, released *version, stop func(*harness.Child), nextEdge, nextCore *version) {
	topics := []string{"readings", "orders", "zstd", "lz4", "commands"}
	c := newCore(t, "  advertise: PROXY\n"+accessConfig)
	link := startProxy(t, c.broker, rocketMQFrame, "unacknowledged-0")
	c.editConfig("PROXY", link.address)
	c.start(released)
	broker := connect(t, c.broker, admin)
	broker.createTopics(1, topics...)
	c.awaitRoutes(topics...)

	e := newEdge(t, fmt.Sprintf(`
  upstreams:
    core: {kind: rocketmq, namesrv: [%q], access_key: %s, secret_key: %s, timeout: 1m, backoff: {min: 50ms, max: 1s}}
  routes: [{topics: [readings, orders, zstd, lz4], upstream: core}]
  streams:
    - {name: orders, topics: [orders], poison: block-key}
    - {name: zstd, topics: [zstd], compression: zstd}
    - {name: lz4, topics: [lz4], compression: lz4}
  downlinks: {commands: {upstream: core, from: commands}}
`, c.namesrv, admin.AccessKey, admin.SecretKey))
	lastGood := "--last-good=" + filepath.Join(e.data, "last-good.json")
	e.start(released, lastGood)
	local := connect(t, e.rocketmq, admin)
	local.createTopics(1, "commands")

	// Forwarded messages, of which a local group has consumed some.
	forwarded, unacknowledged, backlog := numbered("forwarded", 40), numbered("unacknowledged", 10), numbered("backlog", 40)
	e.post("readings", forwarded...)
	local.expect("readings", forwarded...)
	local.commitOffset("display", "readings", 7)

	// A dropped dead letter, and another that blocks a later message.
	e.post("orders", "before", "dropped "+oversized)
	e.awaitStatus("a dead letter", func(s edgeStatus) bool { return s.DeadLetters.Messages == 1 && s.Backlog == 0 })
	e.control.call("POST /v1/dlq/drop", "{}")
	e.post("orders", oversized, "blocked")
	before := e.awaitStatus("two dead letters and a gap record", func(s edgeStatus) bool {
		return s.DeadLetters.Messages == 2 && s.Backlog == 0 && s.Gaps.Records == 1 && s.Gaps.Waiting == 0
	})
	e.awaitDownlink()
	letters := e.control.deadLetters()
	e.awaitSavedOffset("sidecar", "display")

	// Messages that only the core knows to have arrived, then messages that were never sent.
	e.post("readings", unacknowledged...)
	broker.expect("readings", slices.Concat(forwarded, unacknowledged[:1])...)
	broker.send("commands", "waiting")
	stop(c.Child)
	for _, topic := range []string{"readings", "zstd", "lz4"} {
		e.post(topic, backlog...)
	}
	e.awaitStatus("the backlog", func(s edgeStatus) bool {
		return s.backlogOf(topics...) == len(unacknowledged)+3*len(backlog)
	})
	stop(e.Child)

	c.editConfig("max_message: 8KiB", "max_message: 64KiB")
	c.start(nextCore)
	c.awaitRoutes(topics...)
	link.repair()
	e.editConfig("kind: rocketmq", "kind: mistyped") // only the last good configuration can start it
	e.start(nextEdge, lastGood)
	broker, local = connect(t, c.broker, admin), connect(t, e.rocketmq, admin)

	last := []string{"after"}
	for topic, want := range map[string][]string{
		"readings": slices.Concat(forwarded, unacknowledged, backlog, last),
		"zstd":     slices.Concat(backlog, last),
		"lz4":      slices.Concat(backlog, last),
	} {
		e.post(topic, last...)
		expectForwarded(t, before.Edge, local.expect(topic, want...), broker.expect(topic, want...))
	}
	local.expectOffset("display", "readings", 7)
	broker.send("commands", "after")
	local.expect("commands", "waiting", "after")

	if got := e.control.deadLetters(); len(got) != 2 || !slices.Equal(got, letters) {
		t.Fatalf("the dead letters are %+v, want %+v", got, letters)
	}
	e.post("orders", "still blocked")
	e.awaitStatus("a third dead letter", func(s edgeStatus) bool { return s.DeadLetters.Messages == 3 })
	current.run(t, "dlq", "replay", "--all", "--wait", "1m", "--data", e.data)
	e.post("orders", "after")
	broker.expect("orders", "before", oversized, "blocked", "still blocked", "after")

	after := e.awaitStatus("an empty backlog", func(s edgeStatus) bool { return s.Backlog == 0 && s.DeadLetters.Messages == 0 })
	if after.Gaps.Records != before.Gaps.Records {
		t.Errorf("got %d gap records, want %d", after.Gaps.Records, before.Gaps.Records)
	}
	released.peer().run(t, "reconcile", "--data", e.data) // fails unless both sides have the same messages
	if nextEdge == current {                              // only a core that keeps it from doubling rows gets the replay of a period
		_, err := output(current.command(bounded(t), t, "upstream", "replay", "core", "--since", "1h", "--until", "last", "--data", e.data))
		if (err == nil) != (nextCore == current) || err != nil && !strings.Contains(err.Error(), "too old") {
			t.Errorf("the replay of a period ends with %v", err)
		}
	}
	e.Stop()
	c.Stop()
	current.run(t, "spool", "verify", filepath.Join(e.data, "sidecar"))
	current.run(t, "spool", "verify", filepath.Join(c.data, "broker"))
}

// expectForwarded checks the metadata of messages that edge.post stored.
func expectForwarded(t *testing.T, edgeID string, local, upstream []message.Message) {
	t.Helper()
	for i, m := range upstream {
		id, _ := local[i].Property(message.PropertyUniqueKey)
		for name, want := range map[string]string{"UNIQ_KEY": id, "SLUICE_EDGE": edgeID, "KEYS": "k", "TAGS": "t", "site": "north"} {
			if got, ok := m.Property(name); !ok || got != want {
				t.Fatalf("offset %d of %s has %s=%q, want %q", i, m.Topic, name, got, want)
			}
		}
	}
}

type deadLetter struct {
	ID, Offset, Bytes                   int64
	State, Upstream, Topic, Key, Reason string
	More, Last                          int64 // of a bundle
}

func (e endpoint) deadLetters() []deadLetter {
	return decode[[]deadLetter](e.t, e.call("POST /v1/dlq/list", "{}"))
}
