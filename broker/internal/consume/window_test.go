package consume

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// runSpool returns a spool that runs until the test ends.
func runSpool(t *testing.T) *spool.Spool {
	t.Helper()
	sp, err := spool.Open(spool.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20, StoreHost: netip.MustParseAddrPort("127.0.0.1:1")})
	fixture.Must(t, err)
	stopped := make(chan error, 1)
	go func() { stopped <- sp.Run(t.Context()) }()
	t.Cleanup(func() { fixture.Must(t, <-stopped) })
	return sp
}

// store appends a message with a body of size bytes to q, and waits until it is readable.
func store(t *testing.T, sp *spool.Spool, q *spool.Queue, size int) {
	t.Helper()
	offset := q.Max()
	var b spool.Batch
	_, err := b.Add(q, &message.Message{Body: make([]byte, size)})
	fixture.Must(t, err, sp.Append(&b), sp.Flush(t.Context()))
	fixture.Must(t, q.Wait(t.Context(), offset))
}

// Where a new group starts depends on the distance of the queue's first message from the log's end.
func TestDistantFirstMessageIsOutsideTheWindow(t *testing.T) {
	sp := runSpool(t)
	q, window := sp.Queue("t", 0), MemoryWindow{spool: sp, size: 4096}
	store(t, sp, q, 1)
	if !window.HasQueueStart(q) {
		t.Error("the newest message is not in the window")
	}
	store(t, sp, q, 5000)
	if window.HasQueueStart(q) {
		t.Error("a message 5000 bytes back is in the window, the limit is 4096")
	}
}

// A new group starts at a queue's first message if that is near the log's end, however the segments are cut.
func TestDistanceToTheEndCountsOnlyRecords(t *testing.T) {
	o := spool.Options{Dir: t.TempDir(), SegmentBytes: 128 << 20, StoreHost: netip.MustParseAddrPort("127.0.0.1:1")}
	for _, segmentBytes := range []int64{o.SegmentBytes, 16 << 10} {
		o.SegmentBytes = segmentBytes
		sp, err := spool.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		var b spool.Batch
		for i := 0; i < 4 && err == nil; i++ {
			_, err = b.Add(sp.Queue("t", 0), &message.Message{Body: make([]byte, 10<<10)})
		}
		if err = errors.Join(err, sp.Append(&b), sp.Flush(t.Context())); err != nil {
			t.Error(err)
		}
		if !isNearEnd(sp, 0, 1<<20) || isNearEnd(sp, 0, 30<<10) {
			t.Errorf("segments of %d bytes: the distance is not between 30 KiB and 1 MiB", segmentBytes)
		}
		if err := sp.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
