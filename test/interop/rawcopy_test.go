//go:build interop

package interop

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
)

// A store also changes hands, in both directions, as a follower's copy that has lost an uncommitted tail.
func TestTruncatedRawCopiesChangeHands(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	from, to := sluiceKeeper, apacheKeeper("apache540")
	from.beforeHandOver, to.beforeHandOver = replaceByTruncatedCopy, replaceByTruncatedCopy
	changeHands(t, from, to, true)
}

// replaceByTruncatedCopy rebuilds a stopped store from its raw log, with a tail that is appended and cut off again.
func replaceByTruncatedCopy(t *testing.T, store string) {
	t.Helper()
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	original := store + ".original"
	check(os.Rename(store, original), os.Mkdir(store, 0o755))
	leader, err := spool.Open(spool.Options{Dir: original})
	check(err)
	_, end, _ := leader.Extent()
	var tail spool.Batch
	for i := range int32(100) {
		m := message.Message{Body: []byte("never committed")}
		m.SetProperty(message.PropertyKeys, "tail")
		_, err := tail.Add(leader.Queue("Store", i%4), &m)
		check(err)
	}
	check(leader.Append(&tail))

	o := spool.Options{Dir: store, SegmentBytes: leader.SegmentBytes(), Index: index.RocketMQ, PlainRecords: true, Role: spool.Follower}
	follower, err := spool.Open(o)
	check(err)
	for at := int64(0); at < tail.End(); {
		data, _, err := leader.ReadRaw(nil, at, 32<<10)
		check(err)
		at, err = follower.AppendRaw(at, data)
		check(err)
	}
	check(leader.Close(), follower.Commit(tail.End()), runUntilIndexed(t, follower))

	rewound, err := spool.OpenRewound(o, end, follower.Tombstones(), 0)
	check(err)
	check(rewound.Close())

	o.Role = spool.Standalone
	truncated, err := spool.Open(o)
	check(err)
	check(runUntilIndexed(t, truncated), os.Rename(filepath.Join(original, "config"), filepath.Join(store, "config")))
}

// runUntilIndexed runs a spool until its queues and key index are complete, and shuts it down.
func runUntilIndexed(t *testing.T, s *spool.Spool) error {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- s.Run(ctx) }()
	var found spool.Records
	flushErr := s.Flush(ctx)
	_, findErr := s.Find(ctx, spool.KeyQuery{Topic: "Store", Key: "tail", Max: 1}, &found)
	found.Release()
	cancel()
	return errors.Join(flushErr, findErr, <-ended)
}
