package spool

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// The record CRC may be switched off and on again, and a crash at any time leaves every
// message with or without one.
func TestRecordCRCSwitchedOffAndOn(t *testing.T) {
	for _, mode := range []FlushMode{FlushSync, FlushAsync} {
		t.Run(mode.String(), func(t *testing.T) {
			o := testOptions(t, t.TempDir())
			o.Flush = mode
			var want []string
			for life := range 8 {
				o.PlainRecords = life%4 == 1 || life%4 == 2
				s := mustOpen(t, o)
				q := s.Queue("TopicTest", 0)
				if got := bodies(t, s, q); !slices.Equal(got, want) {
					t.Fatalf("life %d begins with %q, want %q", life, got, want)
				}
				for i := range 3 {
					body := fmt.Sprintf("%d-%d", life, i)
					want = append(want, body)
					if at := put(t, s, q, body); hasCRC(t, s, at) == o.PlainRecords {
						t.Errorf("life %d: record CRC %v", life, !o.PlainRecords)
					}
				}
				if err := s.queues.DispatchAll(); err != nil {
					t.Fatal(err)
				}
				if err := s.Close(); err != nil { // as a crash
					t.Fatal(err)
				}
			}
		})
	}
}

// Where the checkpoint cannot say that records lack their CRC, they have one.
func TestPlainRecordsOnAFullDisk(t *testing.T) {
	o := testOptions(t, t.TempDir())
	s := mustOpen(t, o)
	put(t, s, s.Queue("TopicTest", 0), "before")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	ffs, err := faultfs.New(o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write && op.Name == s.dir.Path("checkpoint") {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	full := o
	full.FS, full.PlainRecords = ffs, true
	s = mustOpen(t, full)
	if !hasCRC(t, s, put(t, s, s.Queue("TopicTest", 0), "on the full disk")) {
		t.Error("a record without CRC that the checkpoint does not know of")
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = mustOpen(t, o)
	defer s.Close()
	if got := bodies(t, s, s.Queue("TopicTest", 0)); len(got) != 2 {
		t.Errorf("left: %q", got)
	}
}

func hasCRC(t *testing.T, s *Spool, at Result) bool {
	t.Helper()
	seg := s.log.Segments().Find(at.PhysicalOffset)
	data, err := os.ReadFile(globSorted(t, s.o.Dir, "commitlog", "*")[seg.Base()/s.o.SegmentBytes])
	if err != nil {
		t.Fatal(err)
	}
	v, err := message.ViewOf(data[at.PhysicalOffset-seg.Base():])
	if err != nil {
		t.Fatal(err)
	}
	return v.HasCRC()
}

// Without a checkpoint nothing says that records lack their CRC from the middle of a
// segment on. They are whole all the same.
func TestPlainRecordsWithoutCheckpoint(t *testing.T) {
	for _, crash := range []bool{false, true} {
		o := testOptions(t, t.TempDir())
		var want []string
		for _, plain := range []bool{false, true} {
			o.PlainRecords = plain
			s := mustOpen(t, o)
			for range 5 {
				want = append(want, fmt.Sprint(len(want)))
				put(t, s, s.Queue("TopicTest", 0), want[len(want)-1])
			}
			if !crash {
				start(t, s)()
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Remove(filepath.Join(o.Dir, "checkpoint")); err != nil {
			t.Fatal(err)
		}
		s := mustOpen(t, o)
		defer s.Close()
		if got := bodies(t, s, s.Queue("TopicTest", 0)); !slices.Equal(got, want) {
			t.Errorf("after a crash %v: %q, want %q", crash, got, want)
		}
	}
}
