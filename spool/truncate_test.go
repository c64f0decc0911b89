package spool

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A truncation is a stopped store with 300 keyed messages in four segments, and a cursor at the last one.
type truncation struct {
	o       Options
	offsets []int64
	// unflushed messages were appended after the truncation, and may have survived.
	unflushed int
}

func newTruncation(t *testing.T, o Options) truncation {
	t.Helper()
	o.QueueFileEntries = 64
	s := mustOpen(t, o)
	s.dir.HasBallast.Store(true) // saves copying it at each power cut
	offsets := appendKeyed(t, s, 0, 300)
	_, err := s.Cursor("reader", s.Queue("keyed", 0), 299)
	must(t, err)
	shutDown(t, s, true)
	return truncation{o: o, offsets: offsets}
}

// openTruncated is the truncation of OpenRewound in the role that o has, so that a test can append in the same run.
func openTruncated(o Options, offset int64) (*Spool, error) {
	s, err := Open(o)
	if err != nil {
		return nil, err
	}
	return s.reopenTruncated(o, offset)
}

// onFaultyDisk returns the options of a copy of the store.
func (c truncation) onFaultyDisk(t *testing.T) (Options, *faultfs.FS) {
	t.Helper()
	o := c.o
	o.Dir = copyStore(t, o.Dir)
	disk, err := faultfs.New(o.Dir)
	must(t, err)
	o.FS = disk
	return o, disk
}

// check opens a store that must have either all messages or exactly the first kept ones. It then appends
// records of the same sizes, which puts record boundaries where the removed ones were, and crashes.
func (c truncation) check(t *testing.T, o Options, kept int, mustBeCut bool) {
	t.Helper()
	o.Role = Standalone
	s := mustOpenLikeExport(t, o)
	n := int(s.Queue("keyed", 0).Max())
	cursor := int64(min(kept, 299))
	if n == 300 && !mustBeCut {
		cursor = 299
	} else if n < kept || n > kept+c.unflushed {
		t.Fatalf("%d messages, want %d (or 300: %v)", n, kept, !mustBeCut)
	}
	if cursors := s.Cursors(); len(cursors) != 1 || cursors[0].Durable != cursor {
		t.Errorf("cursors with %d messages: %+v", n, cursors)
	}
	offsets := append(slices.Clone(c.offsets[:n]), appendKeyed(t, s, n, n+3)...)
	must(t, errors.Join(s.Flush(t.Context()), s.Close()))
	s = openRole(t, o, Standalone)
	stop := start(t, s)
	if wantVisible(t, s, offsets, n+3); len(s.Losses()) > 0 || s.Cursors()[0].Offset != cursor {
		t.Errorf("losses %v, cursors %+v", s.Losses(), s.Cursors())
	}
	if got := found(t, s, fmt.Sprint("U", n+3), UniqueKey); len(got) > 0 {
		t.Errorf("a removed message is found by its key: %q", got)
	}
	stop()
	checkStore(t, o.Dir, 64, true)
}

func TestTruncationCutsQueuesCursorsAndIndex(t *testing.T) {
	fixture.Slow(t)
	eachKindOfStore(t, func(t *testing.T, o Options) {
		c := newTruncation(t, o)
		firstOfSegment := slices.Index(c.offsets, 2*o.SegmentBytes)
		s := openRole(t, c.o, Standalone)
		last, err := s.Entries(s.Queue("keyed", 0), int64(firstOfSegment-1), 1)
		must(t, errors.Join(err, s.stop()))
		for offset, kept := range map[int64]int{
			0: 0, c.offsets[1]: 1, c.offsets[128]: 128, c.offsets[299]: 299, 2 * o.SegmentBytes: firstOfSegment,
			last[0].LogOffset + int64(last[0].Size): firstOfSegment, // the blank record
		} {
			o, _ := c.onFaultyDisk(t)
			s, err := OpenRewound(o, offset, nil, 0)
			must(t, err)
			if s.log.End() != offset || len(globSorted(t, o.Dir, "quarantine", "truncated-*")) == 0 || len(globSorted(t, o.Dir, "spare", "*")) > 0 {
				t.Errorf("truncated at %d: the log ends at %d, or the tail is not in quarantine, or it is recycled", offset, s.log.End())
			}
			must(t, s.Close())
			c.check(t, o, kept, true)
		}
	})
}

func TestTruncationRejectsOtherOffsets(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.SegmentBytes = 16 << 10
		c := newTruncation(t, o)
		for _, offset := range []int64{-1, 1, c.offsets[100] + 8, 2*o.SegmentBytes - 1, 1 << 40} {
			if _, err := OpenRewound(c.o, offset, nil, 0); !errors.Is(err, ErrNoBoundary) {
				t.Errorf("OpenRewound(%d): %v", offset, err)
			}
		}
		c.check(t, c.o, 300, true)
	})
}

func TestTruncationKeepsTopicsDeleted(t *testing.T) {
	o := testOptions(t, t.TempDir())
	s := mustOpen(t, o)
	offsets := appendKeyed(t, s, 0, 10)
	must(t, errors.Join(s.DeleteTopic("keyed"), s.Close()))
	s, err := openTruncated(o, offsets[5])
	must(t, err)
	put(t, s, s.Queue("keyed", 0), "new")
	must(t, s.Close())
	s = openRole(t, o, Standalone)
	if got := bodies(t, s, s.Queue("keyed", 0)); !slices.Equal(got, []string{"new"}) {
		t.Errorf("read %q", got)
	}
}

// A finished truncation is not repeated, even if the checkpoint that completed it is damaged later.
func TestTruncationIsNotRepeated(t *testing.T) {
	o := testOptions(t, t.TempDir())
	c := newTruncation(t, o)
	s, err := openTruncated(c.o, c.offsets[100])
	must(t, err)
	appendKeyed(t, s, 100, 150)
	must(t, errors.Join(s.Flush(t.Context()), s.Close()))
	for _, slot := range []int{checkpoint.SlotA, checkpoint.SlotB} {
		o := c.o
		o.Dir = copyStore(t, o.Dir)
		overwrite(t, filepath.Join(o.Dir, checkpoint.FileName), slot+20, []byte{0xff})
		s := openRole(t, o, Standalone)
		if got := bodies(t, s, s.Queue("keyed", 0)); !slices.Equal(got, numbers(0, 150)) {
			t.Errorf("with the slot at %d damaged, %d of 150 messages are left", slot, len(got))
		}
	}
}

func TestTruncationSurvivesFaultsSample(t *testing.T) {
	fixture.Slow(t)
	truncationFaults(t, 17)
}

// truncationFaults cuts the power before every stride-th call of a truncation, and makes that call fail in another run.
func truncationFaults(t *testing.T, stride int) {
	const kept = 130
	eachKindOfStore(t, func(t *testing.T, o Options) {
		c := newTruncation(t, o)
		o, disk := c.onFaultyDisk(t)
		var cuts []Options
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Read && op.Kind != faultfs.Map && op.N%stride == 0 {
				cuts = append(cuts, cutPower(t, disk, o, uint64(op.N)))
			}
			return nil
		})
		s, err := openTruncated(o, c.offsets[kept])
		must(t, err)
		calls := disk.Ops()
		disk.SetHook(nil)
		for _, cut := range cuts {
			c.check(t, cut, kept, false)
		}
		// The cut may drop the unflushed end marker after the new records. The old ones after it must not return.
		appendKeyed(t, s, kept, kept+2)
		continued := truncation{c.o, c.offsets, 2}
		for seed := range uint64(4) {
			continued.check(t, cutPower(t, disk, o, seed), kept, true)
		}
		must(t, s.Close())
		for n := 0; n < calls; n += stride {
			c.failCall(t, n, kept)
		}
	})
}

func (c truncation) failCall(t *testing.T, n, kept int) {
	t.Helper()
	o, disk := c.onFaultyDisk(t)
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.N == n && op.Kind != faultfs.Read {
			return &faultfs.Fault{Err: []error{syscall.EIO, syscall.ENOSPC}[n%2]}
		}
		return nil
	})
	s, err := openTruncated(o, c.offsets[kept])
	if disk.SetHook(nil); err == nil {
		must(t, s.Close())
	}
	c.check(t, o, kept, err == nil)
}
