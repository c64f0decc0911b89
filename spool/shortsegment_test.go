package spool

import (
	"slices"
	"testing"

	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/testfs"
)

// shortSegmentStore returns a store whose files have 128 MiB and whose segments end after 16 KiB, with
// 300 messages of appendKeyed.
func shortSegmentStore(t *testing.T) (s *Spool, offsets []int64) {
	t.Helper()
	o := testOptions(t, t.TempDir())
	o.SegmentBytes, o.QueueFileEntries = 128<<20, 1000
	shutDown(t, mustOpen(t, o), true)
	o.SegmentBytes = 16 << 10
	s = openRole(t, o, Standalone)
	offsets = appendKeyed(t, s, 0, 300)
	must(t, s.checkpoints.CatchUp())
	return s, offsets
}

func TestEntryAfterAShortSegmentIsRepaired(t *testing.T) {
	s, offsets := shortSegmentStore(t)
	first := slices.Index(offsets, s.SegmentBytes())
	overwrite(t, globSorted(t, s.o.Dir, consumequeue.FilesDir, "keyed", "0", "*")[0], first*consumequeue.EntrySize,
		consumequeue.AppendEntry(nil, consumequeue.Entry{LogOffset: 77, Size: 200}))
	if got := bodies(t, s, s.Queue("keyed", 0)); !slices.Equal(got, numbers(0, 300)) || len(s.Losses()) > 0 {
		t.Errorf("%d of 300 messages read, losses %v", len(got), s.Losses())
	}
}

func TestAppendedBytesLeaveOutTheRestOfShortSegments(t *testing.T) {
	s, _ := shortSegmentStore(t)
	if got, want := s.Stats().AppendedBytes, s.Queue("keyed", 0).Tail().Bytes; got != want {
		t.Errorf("%d bytes appended, but the records have %d", got, want)
	}
}

// After a restart, retention's first pass runs before the log has created a file.
func TestRestartEndsNoSegmentWithoutSparseFiles(t *testing.T) {
	o := testOptions(t, t.TempDir())
	o.FS, o.SegmentBytes = testfs.Dense(o.FS), 1<<20
	s := mustOpen(t, o)
	appendKeyed(t, s, 0, 300)
	end := s.log.End()
	shutDown(t, s, true)
	o.SegmentBytes = 16 << 10
	s = openRole(t, o, Standalone)
	if s.retention.Pass(t.Context()); s.log.End() != end {
		t.Errorf("the log's end moved from %d to %d", end, s.log.End())
	}
}
