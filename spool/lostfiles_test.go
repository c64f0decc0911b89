package spool

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A tamperedStore is an open store with a prepared segment, full ones and files in held/, and an older copy of it.
type tamperedStore struct {
	*Spool
	t           *testing.T
	dir, backup string
}

// newTamperedStore needs a synctest bubble. The backup is from the middle of the active segment, or of the one before.
func newTamperedStore(t *testing.T, mode FlushMode, roll bool) *tamperedStore {
	o := testOptions(t, filepath.Join(t.TempDir(), "store"))
	o.SegmentBytes, o.KeepUnread, o.PackQueues, o.Flush, o.MaxAge = 16<<10, true, true, mode, time.Hour
	s := &tamperedStore{Spool: openRole(t, o, Standalone), t: t, dir: o.Dir}
	s.Spool.dir.HasBallast.Store(true) // spares the copy two megabytes
	_, err := s.Cursor("reader", s.Queue("held", 0), 0)
	must(t, err)
	for range 3 {
		appendTo(t, s.Spool, "held", 0, 3)
		appendTo(t, s.Spool, "other", 0, 11)
	}
	expireAll(t, s.Spool)
	appendTo(t, s.Spool, "held", 0, 36)
	s.backup = copyStore(t, o.Dir)
	appendTo(t, s.Spool, "held", 0, 2)
	if roll {
		appendTo(t, s.Spool, "held", 0, 14)
	}
	must(t, s.Writable())
	if len(s.log.Retained().Files()) < 2 || s.log.Segments().Next() == nil {
		t.Fatalf("files in held/: %v; prepared segment: %v", s.log.Retained().Files(), s.log.Segments().Ready())
	}
	return s
}

// segment returns the name of a segment: -1 is the prepared one, -2 the active one.
func (s *tamperedStore) segment(i int) string {
	files := globSorted(s.t, s.dir, "commitlog", "*")
	return files[(i+len(files))%len(files)]
}

func (s *tamperedStore) heldFile(i int) string { return globSorted(s.t, s.dir, "held", "*")[i] }

// rollBack writes the backup's version of a file into it, as cp does.
func (s *tamperedStore) rollBack(path string) error {
	data, err := os.ReadFile(s.backup + strings.TrimPrefix(path, s.dir))
	return errors.Join(err, os.WriteFile(path, data, 0o600), os.Chtimes(path, time.Time{}, time.Unix(1, 0)))
}

func (s *tamperedStore) replaceDir(from string) error {
	return errors.Join(os.Rename(s.dir, s.dir+".old"), os.Rename(from, s.dir))
}

type tampering struct {
	name   string
	change func(*tamperedStore) error
	roll   bool
	flush  bool   // a flush notices it
	loss   string // that the next start reports; none if it cannot know or nothing is lost
}

var tamperings = []tampering{
	{name: "directory deleted", flush: true, change: func(s *tamperedStore) error { return os.RemoveAll(s.dir) }},
	{name: "directory restored", flush: true, change: func(s *tamperedStore) error { return s.replaceDir(s.backup) }},
	{name: "directory copied", flush: true, change: func(s *tamperedStore) error { return s.replaceDir(copyStore(s.t, s.dir)) }},
	{name: "directory empty", flush: true, change: func(s *tamperedStore) error { return s.replaceDir(s.t.TempDir()) }},
	{name: "log deleted", flush: true, loss: "ends before", change: func(s *tamperedStore) error { return os.RemoveAll(filepath.Dir(s.segment(0))) }},
	{name: "active deleted", flush: true, loss: "ends before", change: func(s *tamperedStore) error { return os.Remove(s.segment(-2)) }},
	{name: "active truncated", flush: true, loss: "ends before", change: func(s *tamperedStore) error { return os.Truncate(s.segment(-2), 0) }},
	{name: "active rolled back", flush: true, loss: "ends before", change: func(s *tamperedStore) error { return s.rollBack(s.segment(-2)) }},
	{name: "active replaced", flush: true, loss: "ends before", change: func(s *tamperedStore) error {
		return os.Rename(s.backup+strings.TrimPrefix(s.segment(-2), s.dir), s.segment(-2))
	}},
	{name: "lock deleted", flush: true, change: func(s *tamperedStore) error { return os.Remove(filepath.Join(s.dir, "lock")) }},
	{name: "prepared deleted", change: func(s *tamperedStore) error { return os.Remove(s.segment(-1)) }},
	{name: "oldest deleted", loss: "oldest", change: func(s *tamperedStore) error { return os.Remove(s.segment(0)) }},
	{name: "middle renamed", loss: "missing", change: func(s *tamperedStore) error { return os.Rename(s.segment(1), s.dir+"/moved") }},
	{name: "middle truncated", loss: "too short", change: func(s *tamperedStore) error { return os.Truncate(s.segment(1), 4096) }},
	{name: "full rolled back", roll: true, loss: "overwritten", change: func(s *tamperedStore) error { return s.rollBack(s.segment(-3)) }},
	{name: "first held deleted", loss: "held/", change: func(s *tamperedStore) error { return os.Remove(s.heldFile(0)) }},
	{name: "held/ deleted", loss: "held/", change: func(s *tamperedStore) error { return os.RemoveAll(filepath.Dir(s.heldFile(0))) }},
	{name: "held truncated", loss: "held/", change: func(s *tamperedStore) error { return os.Truncate(s.heldFile(1), 100) }},
}

func eachTampering(t *testing.T, which func(tampering) bool, test func(*testing.T, tampering)) {
	for _, c := range tamperings {
		if which(c) {
			t.Run(c.name, func(t *testing.T) { fixture.Bubble(t, func(t *testing.T) { test(t, c) }) })
		}
	}
}

// wantRestart checks that the next start reports a loss with that cause, or none, and then works.
func (s *tamperedStore) wantRestart(cause string) {
	s.t.Helper()
	next := openRole(s.t, s.o, Standalone)
	losses := next.Losses()
	named := slices.ContainsFunc(losses, func(l Loss) bool { return strings.Contains(l.Cause, cause) })
	if named != (cause != "") {
		s.t.Errorf("losses %+v, want the cause %q", losses, cause)
	}
	appendTo(s.t, next, "held", 0, 1)
	must(s.t, next.Writable())
}

func TestIdleSpoolNoticesLostFiles(t *testing.T) {
	fixture.Slow(t)
	eachTampering(t, func(tampering) bool { return true }, func(t *testing.T, c tampering) {
		s := newTamperedStore(t, FlushSync, c.roll)
		must(t, c.change(s))
		s.retention.Pass(t.Context())
		_, err := tryPut(t, s.Spool, s.Queue("held", 0), "late")
		if !errors.Is(err, ErrBroken) || !errors.Is(s.Stats().Refusing, ErrBroken) || !strings.Contains(err.Error(), s.dir) {
			t.Fatalf("append: %v; status: %v", err, s.Stats().Refusing)
		}
		if err := s.stop(); err == nil {
			t.Error("the stop is clean")
		}
		s.wantRestart(c.loss)
	})
}

// trickle appends and flushes messages slowly enough for each flush to check the files.
func trickle(t *testing.T, s *Spool, messages int) {
	t.Helper()
	for range messages {
		time.Sleep(time.Millisecond)
		_, err := tryPut(t, s, s.Queue("held", 0), "reading")
		must(t, errors.Join(err, s.Flush(t.Context())))
	}
}

func TestFlushNoticesLostFiles(t *testing.T) {
	fixture.Slow(t)
	eachTampering(t, func(c tampering) bool { return c.flush }, func(t *testing.T, c tampering) {
		for i, mode := range []FlushMode{FlushSync, FlushAsync, FlushSync, FlushAsync} {
			s := newTamperedStore(t, mode, false)
			trickle(t, s.Spool, i/2*3) // after these, the check uses the open file
			must(t, c.change(s))
			time.Sleep(time.Millisecond)
			_, err := tryPut(t, s.Spool, s.Queue("held", 0), "late")
			if mode == FlushAsync {
				err = s.Flush(t.Context())
			}
			if !errors.Is(err, ErrBroken) || !errors.Is(s.Writable(), ErrBroken) {
				t.Errorf("%v: %v", mode, err)
			}
		}
	})
}

// An openCounter counts the files that are opened.
type openCounter struct {
	segment.FS
	opened atomic.Int64
}

func (c *openCounter) Open(name string) (segment.File, error) {
	c.opened.Add(1)
	return c.FS.Open(name)
}

func TestFlushOpensNoFileWhileAllAreInPlace(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		disk, o := &openCounter{FS: testfs.New()}, testOptions(t, t.TempDir())
		o.FS = disk
		s := openRole(t, o, Standalone)
		trickle(t, s, 3)
		disk.opened.Store(0)
		trickle(t, s, 10)
		if n := disk.opened.Load(); n != 0 {
			t.Errorf("10 flushes opened %d files", n)
		}
	})
}

func TestStartReportsFilesLostWhileStopped(t *testing.T) {
	fixture.Slow(t)
	eachTampering(t, func(c tampering) bool { return c.loss != "" && !c.roll }, func(t *testing.T, c tampering) {
		s := newTamperedStore(t, FlushSync, false)
		must(t, s.stop())
		must(t, c.change(s))
		s.wantRestart(c.loss)
	})
}

func TestTouchedAndCopiedSegmentsAreNotLost(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newTamperedStore(t, FlushSync, false)
		must(t, os.Chtimes(s.segment(0), time.Time{}, time.Unix(1, 0)))
		must(t, os.Rename(s.backup+strings.TrimPrefix(s.segment(1), s.dir), s.segment(1)))
		appendTo(t, s.Spool, "held", 0, 1)
		must(t, errors.Join(s.Writable(), s.stop()))
		s.wantRestart("")
	})
}

// An earlier release and RocketMQ's broker delete segments without updating the extent.
func TestSegmentsThatOtherProgramsRetiredAreNotLost(t *testing.T) {
	for name, pretend := range map[string]func(s *tamperedStore){
		"RocketMQ": func(s *tamperedStore) { overwrite(s.t, filepath.Join(s.dir, "lock"), 0, []byte("lock")) },
		"earlier release": func(s *tamperedStore) {
			path := filepath.Join(s.dir, checkpoint.FileName)
			data, err := os.ReadFile(path)
			must(s.t, err)
			slot := checkpoint.Decode(data).Slot
			slot.Sequence++
			overwrite(s.t, path, checkpoint.SlotA, slot.Encode())
		},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := newTamperedStore(t, FlushSync, false)
				must(t, errors.Join(s.stop(), os.Remove(s.segment(0))))
				pretend(s)
				for _, l := range openRole(t, s.o, Standalone).Losses() {
					if l.Topic == "" {
						t.Errorf("loss %+v", l)
					}
				}
			})
		})
	}
}

func TestDeletedStoreIsStillRead(t *testing.T) {
	s := openRole(t, testOptions(t, t.TempDir()), Standalone)
	appendTo(t, s, "T", 0, 3)
	must(t, os.RemoveAll(s.o.Dir))
	s.retention.Pass(t.Context())
	if got := bodies(t, s, s.Queue("T", 0)); len(got) != 3 {
		t.Errorf("read %d messages, want 3", len(got))
	}
}

// readOnlyDisk rejects Open as a read-only mount does, while open files stay writable.
type readOnlyDisk struct {
	segment.FS
	readOnly bool
}

func (d *readOnlyDisk) Open(name string) (segment.File, error) {
	if d.readOnly {
		return nil, syscall.EROFS
	}
	return d.FS.Open(name)
}

func TestIdleSpoolNoticesReadOnlyDisk(t *testing.T) {
	o := testOptions(t, t.TempDir())
	disk := &readOnlyDisk{FS: o.FS}
	o.FS = disk
	s := openRole(t, o, Standalone)
	for _, readOnly := range []bool{false, true, true, false} {
		disk.readOnly = readOnly
		s.retention.Pass(t.Context())
		if err := s.Writable(); errors.Is(err, ErrDisk) != readOnly || (err == nil) == readOnly {
			t.Errorf("read-only: %t, but Writable returns %v", readOnly, err)
		}
	}
}

func TestHangingAsyncFlushRejectsAppends(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, disk, _ := faultStore(t, func(o *Options) { o.Flush, o.StallLimit = FlushAsync, time.Second })
		q, release := s.Queue("T", 0), make(chan struct{})
		time.Sleep(time.Second)
		put(t, s, q, "first")
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync {
				<-release
			}
			return nil
		})
		go func() { _ = s.Flush(t.Context()) }() // a failure shows in the last put
		time.Sleep(31 * time.Second)
		if _, err := tryPut(t, s, q, "second"); !errors.Is(err, ErrStalled) {
			t.Errorf("append: %v", err)
		}
		close(release)
		synctest.Wait()
		put(t, s, q, "third")
		must(t, s.Close())
	})
}
