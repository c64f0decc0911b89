package spool_test

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

// An unsizedDisk reports no size, and rejects writes beyond the space of a sizedDisk.
type unsizedDisk struct {
	*sizedDisk
	dir string
}

type unsizedFile struct {
	segment.File
	disk unsizedDisk
}

func (unsizedDisk) Space(string) (free, total int64, err error) { return 0, 0, nil }

func (d unsizedDisk) Create(name string) (segment.File, error) { return d.wrap(d.FS.Create(name)) }

func (d unsizedDisk) Open(name string) (segment.File, error) { return d.wrap(d.FS.Open(name)) }

func (d unsizedDisk) wrap(f segment.File, err error) (segment.File, error) {
	if err != nil {
		return nil, err
	}
	return unsizedFile{f, d}, nil
}

func (f unsizedFile) WriteAt(p []byte, off int64) (int, error) {
	allocated, _ := f.Allocated()
	if growth := min(off+int64(len(p))-allocated, int64(len(p))); growth > 0 && diskUsage(f.disk.dir)+growth > f.disk.available.Load() {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(p, off)
}

func newUnsizedStore(t *testing.T) *sizedStore {
	s := newSizedStore(t, 0, 12*mib)
	s.options.FS = unsizedDisk{s.disk, s.options.Dir}
	return s
}

// The disk is smaller than one segment, so the store must end that early to free anything.
func TestSidecarOnAFullDiskWithoutASizeKeepsMessagesAndRecovers(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newUnsizedStore(t)
		s.restart()
		if st := s.Stats(); st.DiskFree != -1 || s.Writable() != nil {
			t.Fatalf("%d bytes free: %v", st.DiskFree, s.Writable())
		}
		for range 2 {
			from := s.sent
			s.fill(100_000)
			settle()
			if s.wantMessages(from); s.sent-from < 50 || s.Writable() == nil {
				t.Fatalf("stored %d messages: %v", s.sent-from, s.Writable())
			}
			s.cursor().Advance(s.sent)
			settle()
		}
		s.fill(100_000)
		s.disk.available.Store(100 * mib)
		time.Sleep(25 * time.Second)
		s.must(s.send(1, 100_000))
		s.verify()
	})
}

// A lateBallastDisk lets all other work go ahead of the ballast file.
type lateBallastDisk struct{ segment.FS }

func (d lateBallastDisk) Create(name string) (segment.File, error) {
	if filepath.Base(name) == "ballast" {
		time.Sleep(time.Millisecond)
	}
	return d.FS.Create(name)
}

func TestFillingLeavesSpaceForTheBallastOnADiskWithoutASize(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newUnsizedStore(t)
		s.options.FS = lateBallastDisk{s.options.FS}
		s.restart()
		settle()
		_, err := os.Stat(filepath.Join(s.options.Dir, "ballast"))
		s.must(err)
	})
}

func TestWriteThatFailsJustBeforeADeletionDoesNotShrinkADiskWithoutASize(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newUnsizedStore(t)
		s.options.FS = retiringDisk{s.options.FS, func() { _ = s.UseBallast(func() error { return syscall.ENOSPC }) }}
		s.restart()
		s.fill(100_000)
		settle()
		first := s.sent
		s.cursor().Advance(first)
		settle()
		s.fill(100_000)
		if second := s.sent - first; second < first/2 {
			t.Errorf("the disk took %d messages, and %d after those were deleted", first, second)
		}
	})
}

// A retiringDisk calls a function just before the first segment leaves the log.
type retiringDisk struct {
	segment.FS
	before func()
}

func (d retiringDisk) Rename(from, to string) error {
	if strings.HasSuffix(from, "commitlog/"+segment.FileName(0)) {
		d.before()
	}
	return d.FS.Rename(from, to)
}

func TestBrokerOnAFullDiskWithoutASizeDeletesTheOldestMessages(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newUnsizedStore(t).asBroker()
		s.options.SegmentBytes = mib
		s.restart()
		for range 8 {
			s.fill(100_000)
			settle()
			s.must(s.send(1, 100_000))
		}
		s.wantMessages(s.sent - 30)
		s.verify()
	})
}
