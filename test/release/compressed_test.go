//go:build release

package release

import (
	"path/filepath"
	"slices"
	"testing"
)

// TestCompressedBacklogUpgrade fills a released edge during an outage, until it compresses its oldest messages.
func TestCompressedBacklogUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(fourthRelease), func(t *testing.T, released *version, how shutdown) {
		c := newCore(t, "")
		e := c.newDirectEdge()
		e.start(released, smallStore...)
		backlog := e.fillUntilCompressed("readings")
		edgeID := e.awaitStatus("the backlog", func(s edgeStatus) bool { return s.Backlog == len(backlog) }).Edge
		how.stop(e.Child)
		e.expectFiles("held/*.z")

		e.start(current, smallStore...)
		e.awaitStatus("the compressed backlog", func(s edgeStatus) bool { return s.Backlog == len(backlog) && s.Spool.CompressedBytes > 0 })
		stored := connect(t, e.rocketmq, admin).expect("readings", backlog...)
		c.start(current)
		broker := connect(t, c.broker, admin)
		broker.createTopics(1, "readings")
		expectForwarded(t, edgeID, stored, broker.expect("readings", backlog...))
		e.post("readings", "after")
		broker.expectFrom("readings", len(backlog), "after")
		e.awaitStatus("no backlog and no gap", func(s edgeStatus) bool { return s.Backlog == 0 && s.Gaps.Records == 0 })
		e.Stop()
		current.run(t, "spool", "verify", filepath.Join(e.data, "sidecar"))
	})
}

// smallStore has the flags that limit an edge's store to eight segments.
var smallStore = []string{"--set", "sidecar.store.max_bytes=2MiB"}

// fillUntilCompressed posts a backlog that leaves less than one segment of a smallStore, and returns its bodies.
func (e *edge) fillUntilCompressed(topic string) []string {
	e.t.Helper()
	bodies := numbered("backlog", 430)
	for batch := range slices.Chunk(bodies, 20) {
		e.post(topic, batch...)
	}
	e.awaitStatus("compression", func(s edgeStatus) bool { return s.Spool.CompressedBytes > 0 })
	return bodies
}
