package spool

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// TestDeletionCostsTheSame: deleting a topic writes as much, and syncs as often, when it is
// the thousandth, and the sums that checkpoints tell stay right.
func TestDeletionCostsTheSame(t *testing.T) {
	fixture.Slow(t)
	const topics = 600
	for _, packed := range []bool{false, true} {
		o := testOptions(t, t.TempDir())
		o.PackQueues, o.SegmentBytes = packed, 1<<20
		ffs, err := faultfs.New(o.Dir)
		if err != nil {
			t.Fatal(err)
		}
		o.FS = ffs
		s := mustOpen(t, o)
		name := func(i int) string { return fmt.Sprintf("a-topic-of-some-length-%04d", i) }
		var b Batch
		for i := range topics {
			if _, err := b.Add(s.Queue(name(i), 0), msg("x")); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Append(&b); err != nil {
			t.Fatal(err)
		}
		drain(t, s)
		if err := s.checkpoints.save(); err != nil {
			t.Fatal(err)
		}
		var written, syncs atomic.Int64
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write {
				written.Add(int64(op.Len))
			} else if op.Kind == faultfs.Sync {
				syncs.Add(1)
			}
			return nil
		})
		cost := func(from, to int) (bytes, calls int64) {
			written.Store(0)
			syncs.Store(0)
			for i := from; i < to; i++ {
				if err := s.DeleteTopic(name(i)); err != nil {
					t.Fatal(err)
				}
			}
			return written.Load(), syncs.Load()
		}
		firstBytes, firstSyncs := cost(1, 101)
		lastBytes, lastSyncs := cost(topics-100, topics)
		if lastBytes > firstBytes*3/2 || lastSyncs > firstSyncs*3/2 {
			t.Errorf("packed %v: the first 100 write %d bytes with %d syncs, the last 100 %d with %d", packed, firstBytes, firstSyncs, lastBytes, lastSyncs)
		}
		mins := int64(0)
		for q := range s.Queues() {
			mins += q.Min()
		}
		if saved := s.checkpoints.file.Saved().MinSum; saved != mins {
			t.Errorf("packed %v: minimum offsets sum up to %d, the checkpoint says %d", packed, mins, saved)
		}
		ffs.SetHook(nil)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		// A crash: the lines alone say what was deleted.
		o.FS = segment.OS()
		s = mustOpen(t, o)
		for i, want := range map[int]int64{0: 1, 1: 0, 50: 0, 200: 1, topics - 1: 0} {
			if got := s.Queue(name(i), 0).Max(); got != want {
				t.Errorf("packed %v: topic %d has %d messages after a crash, want %d", packed, i, got, want)
			}
		}
		s.Close()
	}
}

// A held pull that saw the old tail would wait on for messages that are gone.
func TestWatchOfADeletedTopicSeesAnEmptyQueue(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := mustOpen(t, testOptions(t, t.TempDir()))
		start(t, s)
		q := s.Queue("TopicTest", 0)
		put(t, s, q, "m")
		if err := q.Wait(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		seen := int64(-1)
		if !q.Watch(1, &Watch{Grown: func() { seen = q.Tail().Next }}) {
			t.Fatal("the watch does not wait")
		}
		if err := s.DeleteTopic("TopicTest"); err != nil || seen != 0 {
			t.Errorf("the watch has seen the tail %d, want 0; error: %v", seen, err)
		}
	})
}
