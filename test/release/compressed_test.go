//go:build release

package release

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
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
		await(t, "the deletion of the first segment, which leaves only its compressed copy", func() bool {
			_, err := os.Stat(filepath.Join(e.data, "sidecar", "commitlog", "00000000000000000000"))
			return errors.Is(err, os.ErrNotExist)
		})
		how.stop(e.Child)
		if released.includes(fifthRelease) {
			e.expectColumnarBlock()
		} else {
			e.expectFiles("held/*.z")
		}

		e.start(current, smallStore...)
		e.awaitStatus("the compressed backlog", func(s edgeStatus) bool { return s.Backlog == len(backlog) && s.Spool.CompressedBytes > 0 })
		stored := connect(t, e.rocketmq, admin).expect("readings", backlog...)
		if released.includes(fifthRelease) {
			// The key index may still list compressed messages. A rebuilt one leaves the search to the Bloom filters.
			e.Stop()
			check(t, os.RemoveAll(e.expectFiles("keyindex")[0]))
			e.start(current, smallStore...)
			connect(t, e.rocketmq, admin).expectFoundByID(stored[0])
		}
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

// expectColumnarBlock checks that the oldest messages are in a file of version 2, and in its columnar form.
func (e *edge) expectColumnarBlock() {
	e.t.Helper()
	const flagAt = 8 // after the magic number: the highest byte of the length of the records
	path := e.expectFiles("held/00000000000000000000-*.z2")[0]
	if _, block, found := strings.Cut(readFile(e.t, path), "SLZ\x01"); !found || block[flagAt]&0x80 == 0 {
		e.t.Fatalf("%s does not begin with a columnar block", path)
	}
}

// expectFoundByID searches for a message by its unique key.
func (c *client) expectFoundByID(want message.Message) {
	c.t.Helper()
	id, _ := want.Property(message.PropertyUniqueKey)
	query := &protocol.QueryMessageRequest{Topic: string(want.Topic), Key: id, MaxNum: 10, EndTimestamp: math.MaxInt64}
	var got message.Message
	check(c.t, message.Decode(c.call(protocol.QueryMessage, query, nil).Body, &got))
	if got.PhysicalOffset != want.PhysicalOffset {
		c.t.Errorf("the id %s leads to log offset %d, want %d", id, got.PhysicalOffset, want.PhysicalOffset)
	}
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
