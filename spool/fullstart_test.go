package spool

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/checkpoint"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// withoutRoom fails every call that needs a block of the disk.
func withoutRoom(t *testing.T, dir string) *faultfs.FS {
	t.Helper()
	ffs, err := faultfs.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	ffs.SetFree(0)
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		fi, err := os.Stat(op.Name)
		needs := op.Kind == faultfs.Mkdir && err != nil
		if op.Kind == faultfs.Write && err == nil {
			sparse := strings.Contains(op.Name, consumequeue.FilesDir) || strings.Contains(op.Name, "quarantine")
			needs = sparse || op.Off+int64(op.Len) > (fi.Size()+checkpoint.PageSize-1)/checkpoint.PageSize*checkpoint.PageSize
		}
		if needs {
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	return ffs
}

// A store opens on a disk without a free byte, whatever recovery has to do, and has all
// messages once there is room.
func TestStartOnAFullDisk(t *testing.T) {
	fixture.Slow(t)
	const n = 60
	for _, packed := range []bool{false, true} {
		for name, damage := range map[string]struct {
			harm func(t *testing.T, dir string, at Result)
			lost int
		}{
			"crash": {func(*testing.T, string, Result) {}, 0},
			"damaged record": {func(t *testing.T, dir string, at Result) {
				overwrite(t, globSorted(t, dir, "commitlog", "*")[0], int(at.PhysicalOffset)+90, []byte("damage"))
			}, 1},
			"damaged end": {func(t *testing.T, dir string, _ Result) {
				files := globSorted(t, dir, "commitlog", "*")
				overwrite(t, files[len(files)-1], 0, make([]byte, 16<<10))
			}, n},
		} {
			t.Run(fmt.Sprintf("%s, packed %v", name, packed), func(t *testing.T) {
				o := testOptions(t, filepath.Join(t.TempDir(), "store"))
				o.SegmentBytes, o.PackQueues = 16<<10, packed
				s := mustOpen(t, o)
				q := s.Queue("TopicTest", 0)
				var want []string
				var at Result
				for i := range n {
					body := fmt.Sprintf("%d %s", i, strings.Repeat("x", 700))
					want = append(want, body)
					if r := put(t, s, q, body); i == 3 {
						at = r
						if err := errors.Join(s.queues.DispatchAll(), s.checkpoints.save()); err != nil {
							t.Fatal(err)
						}
					}
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				damage.harm(t, o.Dir, at)
				full := o
				full.FS = withoutRoom(t, o.Dir)
				s, err := Open(full)
				if err != nil {
					t.Fatalf("on a full disk: %v", err)
				}
				if r, err := tryPut(t, s, s.Queue("TopicTest", 0), "refused"); err == nil && r.QueueOffset < int64(n-damage.lost) {
					t.Errorf("a new message got offset %d", r.QueueOffset)
				}
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				o.FS = segment.OS()
				s = mustOpen(t, o)
				defer s.Close()
				got := bodies(t, s, s.Queue("TopicTest", 0))
				missing := 0
				for _, body := range want {
					if !slices.Contains(got, body) {
						missing++
					}
				}
				if missing > damage.lost {
					t.Errorf("%d messages are missing, at most %d were damaged", missing, damage.lost)
				}
			})
		}
	}
}

// fullFS has no room for the text of a lock file either.
type fullFS struct{ *faultfs.FS }

type fullLock struct{ segment.Lock }

func (f fullFS) Lock(name string) (segment.Lock, error) {
	l, err := f.FS.Lock(name)
	return fullLock{l}, err
}

func (fullLock) SetText(string) error { return syscall.ENOSPC }

// After a proper stop of an earlier version, neither the marker of a running process nor the
// lock's text has a block. A crash is known all the same.
func TestStartOnAFullDiskAfterStop(t *testing.T) {
	for _, packed := range []bool{false, true} {
		o := testOptions(t, t.TempDir())
		o.PackQueues = packed
		want := fillStore(t, o, 10, true)
		write(t, filepath.Join(o.Dir, "lock"), "")
		o.FS = fullFS{withoutRoom(t, o.Dir)}
		s, err := Open(o)
		if err != nil {
			t.Fatalf("packed %v: %v", packed, err)
		}
		for name, bodies := range want {
			if got := readAllOf(t, s, name); len(got) != len(bodies) {
				t.Errorf("%s has %d messages, want %d", name, len(got), len(bodies))
			}
		}
		if stop, err := s.dir.LastRun(); stop.Shutdown != storedir.Crash || err != nil {
			t.Errorf("a crash now is taken for %v, %v", stop, err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A checkpoint is saved while the disk has room for the units of some queues only. It counts
// after a crash: no queue has a message that the log has lost, nor are all made anew.
func TestCheckpointBetweenUnits(t *testing.T) {
	for _, packed := range []bool{false, true} {
		root := t.TempDir()
		o := testOptions(t, filepath.Join(root, "live"))
		if err := os.Mkdir(o.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		ffs, err := faultfs.New(o.Dir)
		if err != nil {
			t.Fatal(err)
		}
		o.FS, o.PackQueues, o.Flush = ffs, packed, FlushAsync
		s := mustOpen(t, o)
		a, b := s.Queue("A", 0), s.Queue("B", 0)
		put(t, s, a, "a")
		put(t, s, b, "b")
		if err := errors.Join(s.queues.DispatchAll(), s.checkpoints.save()); err != nil {
			t.Fatal(err)
		}
		units := 0
		ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Write && (strings.Contains(op.Name, consumequeue.PackedDir) || strings.Contains(op.Name, consumequeue.FilesDir)) {
				if units++; units == 2 {
					return &faultfs.Fault{Err: syscall.ENOSPC}
				}
			}
			return nil
		})
		put(t, s, a, "a")
		put(t, s, b, "b")
		if err := s.queues.DispatchAll(); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		if err := s.checkpoints.save(); err != nil {
			t.Fatal(err)
		}
		cut := filepath.Join(root, "cut")
		if err := errors.Join(ffs.Crash(newRand(1), cut), s.Close()); err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		o.Dir, o.FS, o.Logger = cut, testfs.New(), slog.New(slog.NewTextHandler(&log, nil))
		s = mustOpen(t, o)
		for _, q := range []*Queue{s.Queue("A", 0), s.Queue("B", 0)} {
			if got := bodies(t, s, q); int64(len(got)) != q.Max() {
				t.Errorf("packed %v: %s ends at %d and has %q", packed, q.Topic(), q.Max(), got)
			}
		}
		if strings.Contains(log.String(), "rebuilt") {
			t.Errorf("packed %v: %s", packed, log.String())
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
