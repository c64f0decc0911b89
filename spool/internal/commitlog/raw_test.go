package commitlog_test

import (
	"bytes"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/commitlog"
	"github.com/sluicemq/sluice/spool/internal/logtest"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// fill appends n messages of about 1 KiB and returns their log offsets.
func fill(t testing.TB, s *store, n int) (offsets []int64) {
	t.Helper()
	q := s.queue("T", 0)
	for i := range n {
		offsets = append(offsets, s.Append(t, q, &message.Message{Body: fmt.Appendf(nil, "%0900d", i)}).PhysicalOffset)
	}
	return offsets
}

func openFollower(t testing.TB, fsys segment.FS, root string) *store {
	t.Helper()
	return open(t, fsys, root, commitlog.Options{Role: commitlog.Follower})
}

func TestRawCopyHasTheSameRecordsAtTheSameOffsets(t *testing.T) {
	leader := open(t, testfs.New(), t.TempDir(), commitlog.Options{})
	offsets := fill(t, leader, 50)
	for _, maxBytes := range []int{0, 2500, 1 << 20} {
		follower := openFollower(t, testfs.New(), t.TempDir())
		for at := int64(0); at < leader.Log.End(); {
			data, next, err := leader.Log.Reader.ReadRaw([]byte("prefix"), at, maxBytes)
			must(t, err)
			data = bytes.TrimPrefix(data, []byte("prefix"))
			if len(data) > max(maxBytes, int(offsets[1]))+8 {
				t.Errorf("%d bytes for a limit of %d", len(data), maxBytes)
			}
			end, err := follower.Log.AppendRaw(at, data)
			must(t, err)
			if copied, _, _ := follower.Log.Reader.ReadRaw(nil, at, len(data)); end != next || !bytes.Equal(copied, data) {
				t.Fatalf("the copy of [%d, %d) ends at %d or differs", at, next, end)
			}
			at = next
		}
	}
}

func TestReadRawRejectsOtherOffsets(t *testing.T) {
	s := open(t, testfs.New(), t.TempDir(), commitlog.Options{})
	offsets := fill(t, s, 50)
	must(t, s.Log.Segments().RetireFirst())
	for offset, want := range map[int64]error{
		0: segment.ErrRetired, offsets[20] + 1: commitlog.ErrNoBoundary, offsets[49] + 40: commitlog.ErrNoBoundary,
		2*logtest.SegmentBytes - 4: commitlog.ErrNoBoundary, s.Log.End() + 1: commitlog.ErrNoBoundary, s.Log.End(): nil,
	} {
		if data, next, err := s.Log.Reader.ReadRaw(nil, offset, 1<<20); !errors.Is(err, want) || len(data) > 0 || next != offset {
			t.Errorf("ReadRaw(%d) returned %d bytes up to %d and %v, want %v", offset, len(data), next, err, want)
		}
	}
}

func TestAppendRawRejectsEveryFlippedBit(t *testing.T) {
	leader, follower := open(t, testfs.New(), t.TempDir(), commitlog.Options{}), openFollower(t, testfs.New(), t.TempDir())
	q := leader.queue("T", 0)
	leader.Append(t, q, &message.Message{Body: []byte("first"), Properties: []byte("TAGS\x01a\x02")})
	leader.Append(t, q, &message.Message{Body: make([]byte, logtest.SegmentBytes-200)}) // after a blank record
	data, next, err := leader.Log.Reader.ReadRaw(nil, 0, 1<<20)
	must(t, err)
	reject := func(what string, offset int64, data []byte) {
		if end, err := follower.Log.AppendRaw(offset, data); !errors.Is(err, commitlog.ErrBadRaw) || end != 0 {
			t.Fatalf("%s: the log ends at %d, error %v", what, end, err)
		}
	}
	for bit := range 8 * len(data) {
		flipped := bytes.Clone(data)
		flipped[bit/8] ^= 1 << (bit % 8)
		reject(fmt.Sprint("bit ", bit), 0, flipped)
	}
	reject("another offset", 1, data)
	reject("a partial record", 0, data[:len(data)-9])
	reject("data after the blank record", 0, append(bytes.Clone(data), 0))
	if end, err := follower.Log.AppendRaw(0, data); err != nil || end != next {
		t.Errorf("the intact data: end %d, %v", end, err)
	}
}

func TestRecordsWithoutCRCNeedPlainRecords(t *testing.T) {
	leader := open(t, testfs.New(), t.TempDir(), commitlog.Options{PlainRecords: true})
	fill(t, leader, 2)
	data, _, err := leader.Log.Reader.ReadRaw(nil, 0, 1<<20)
	must(t, err)
	for _, plain := range []bool{false, true} {
		follower := open(t, testfs.New(), t.TempDir(), commitlog.Options{Role: commitlog.Follower, PlainRecords: plain})
		if _, err := follower.Log.AppendRaw(0, data); (err == nil) != plain {
			t.Errorf("PlainRecords %v: %v", plain, err)
		}
	}
}

func TestFailedRawWriteLeavesNoRecord(t *testing.T) {
	leader, root := open(t, testfs.New(), t.TempDir(), commitlog.Options{}), t.TempDir()
	fill(t, leader, 5)
	data, _, err := leader.Log.Reader.ReadRaw(nil, 0, 1<<20)
	must(t, err)
	disk, err := faultfs.New(root)
	must(t, err)
	follower := openFollower(t, disk, root)
	disk.SetHook(func(faultfs.Op) *faultfs.Fault {
		disk.SetHook(nil)
		return &faultfs.Fault{Err: syscall.ENOSPC, Written: len(data) / 2}
	})
	if end, err := follower.Log.AppendRaw(0, data); !errors.Is(err, commitlog.ErrFull) || end != 0 {
		t.Fatalf("end %d, %v", end, err)
	}
	follower.Close()
	if s := openFollower(t, disk, root); s.Log.End() != 0 {
		t.Errorf("after a crash the log ends at %d", s.Log.End())
	}
}

// Whatever AppendRaw accepts can be read back unchanged, and whatever it rejects changes nothing.
func FuzzAppendRaw(f *testing.F) {
	leader := open(f, testfs.New(), f.TempDir(), commitlog.Options{})
	fill(f, leader, 20)
	for _, maxBytes := range []int{0, 1 << 20} {
		data, _, err := leader.Log.Reader.ReadRaw(nil, 0, maxBytes)
		must(f, err)
		f.Add(data)
	}
	f.Add(message.BlankRecord(nil, logtest.SegmentBytes))
	f.Fuzz(func(t *testing.T, data []byte) {
		follower := openFollower(t, testfs.New(), t.TempDir())
		if end, err := follower.Log.AppendRaw(0, data); err != nil {
			if !errors.Is(err, commitlog.ErrBadRaw) || end != 0 {
				t.Fatalf("end %d after %v", end, err)
			}
		} else if stored, next, err := follower.Log.Reader.ReadRaw(nil, 0, len(data)); err != nil || next != end || !bytes.Equal(stored, data) {
			t.Fatalf("read %d bytes up to %d for %d bytes up to %d: %v", len(stored), next, len(data), end, err)
		}
	})
}
