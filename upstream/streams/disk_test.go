package streams

import (
	"fmt"
	"math/rand/v2"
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
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func onFaultFS(t *testing.T, u *setup) *faultfs.FS {
	u.store.Dir = t.TempDir()
	disk, err := faultfs.New(u.store.Dir)
	must(t, err)
	disk.SetFree(1 << 39)
	u.store.FS = disk
	return disk
}

func TestPowerCutLeavesEveryMessageOrItsGap(t *testing.T) {
	fixture.Slow(t)
	u := with(Policy{MaxMessages: 4, WhenFull: DropOldest})
	u.paused = true
	disk, images := onFaultFS(t, &u), t.TempDir()
	var cuts atomic.Uint64
	cut := func() {
		n := cuts.Add(1)
		if err := disk.Crash(rand.New(rand.NewPCG(n, 1)), filepath.Join(images, fmt.Sprint(n))); err != nil {
			t.Error(err)
		}
	}
	bubble(t, u, func(t *testing.T, s *site) {
		s.put("t", 10, 100)
		pass(2 * time.Second)
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if strings.Contains(op.Name, ledgerFile) {
				cut()
			}
			return nil
		})
		s.round()
		pass(2 * time.Second)
		must(t, s.publish(t.Context()))
		disk.SetHook(nil)
		cut()
	})
	for n := range cuts.Load() {
		u.store = spool.Options{Dir: filepath.Join(images, fmt.Sprint(n+1))}
		bubble(t, u, func(t *testing.T, s *site) {
			s.wantGaps("t 0-6 overflow core")
			must(t, s.publish(t.Context()))
			synctest.Wait()
			left, _ := s.read("t", s.cursor("core", "t").Offset())
			if records := slices.Compact(s.published()); len(left) != 4 || len(records) != 1 || records[0].Count != 6 {
				t.Errorf("cut %d: %d messages and records %+v", n+1, len(left), records)
			}
		})
	}
}

func TestPowerCutKeepsWhatEachLevelPromisesAndTheAge(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct {
		ack   protocol.Level
		flush spool.FlushMode
		after time.Duration
	}{
		{protocol.LevelFlushed, spool.FlushAsync, 0},
		{protocol.LevelMemory, spool.FlushSync, 10 * time.Millisecond},
		{protocol.LevelWritten, spool.FlushAsync, time.Minute},
	} {
		u := with(Policy{Ack: tt.ack})
		u.store.Flush = tt.flush
		disk := onFaultFS(t, &u)
		bubble(t, u, func(t *testing.T, s *site) {
			_, err := s.offer("t", 30, 1000)
			must(t, err)
			pass(tt.after)
			u.store = spool.Options{Dir: filepath.Join(t.TempDir(), "image")}
			must(t, disk.Crash(rand.New(rand.NewPCG(1, 1)), u.store.Dir))
			if got := start(t, u).stream("s"); got.Messages != 30 || got.Oldest > tt.after || got.Oldest < tt.after-12*time.Second {
				t.Errorf("%+v: status %+v", tt, got)
			}
		})
	}
}

func TestNothingIsGivenUpBeforeItsGapIsDurable(t *testing.T) {
	u := with(Policy{MaxMessages: 4, WhenFull: DropOldest})
	disk := onFaultFS(t, &u)
	bubble(t, u, func(t *testing.T, s *site) {
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Sync && strings.Contains(op.Name, ledgerFile) {
				return &faultfs.Fault{Err: syscall.EIO}
			}
			return nil
		})
		s.put("t", 10, 1)
		pass(3 * time.Second)
		err := s.DeleteTopic("t", func() error { return s.spool.DeleteTopic("t") })
		if s.holds("s", 10); err == nil || s.Status().Error == "" {
			t.Errorf("deletion: %v; status %+v", err, s.Status())
		}
		disk.SetHook(nil)
		pass(2 * time.Second)
		s.wantGaps("t 0-6 overflow core")
	})
}

// full lets no file be made or grow, and takes no byte of the log, whose files are sparse.
func full(op faultfs.Op) *faultfs.Fault {
	info, err := os.Stat(op.Name)
	if op.Kind == faultfs.Create || op.Kind == faultfs.Write &&
		(err != nil || op.Off+int64(op.Len) > info.Size() || strings.Contains(op.Name, "commitlog")) {
		return &faultfs.Fault{Err: syscall.ENOSPC}
	}
	return nil
}

func TestDiskFullToTheByteTakesGapsAndRecoversByItself(t *testing.T) {
	u := with(Policy{TTL: 10 * time.Second, WhenFull: Block, BlockFor: 5 * time.Second})
	disk := onFaultFS(t, &u)
	bubble(t, u, func(t *testing.T, s *site) {
		s.put("t", 5, 1)
		pass(2 * time.Second)
		disk.SetHook(full)
		disk.SetFree(0)
		s.refused("t", 1, 1, protocol.ServiceNotAvailable, "spool full")
		pass(10 * time.Second)
		for i := range int32(60) { // more than the file has room for
			must(t, s.Lost(t.Context(), Gap{Topic: "t-2", Queue: i, To: 1, Cause: Damaged}))
		}
		if saved, err := ReadGaps(s.o.Dir); err != nil || saved.Lost["s"][Expired].Messages != 5 || saved.Lost["s"][Damaged].Messages != 60 {
			t.Fatalf("the file has %+v, %v", saved.Lost, err)
		}
		time.AfterFunc(time.Second, func() { disk.SetHook(nil); disk.SetFree(1 << 39) })
		s.put("t", 1, 1)
		s.forward("core", "t", 6)
		if pass(2 * time.Second); len(s.published()) == 0 {
			t.Error("no gap is published")
		}
	})
}

// A smallDisk has so many bytes for the files of a store's messages, above what the spool keeps free.
type smallDisk struct {
	segment.FS
	bytes int64
}

func (d smallDisk) Space(dir string) (free, total int64, err error) {
	total = 10 * d.bytes
	free = total/10 + d.bytes
	for _, sub := range []string{"commitlog", "held"} {
		files, _ := d.ReadDir(filepath.Join(dir, sub))
		for _, f := range files {
			if info, err := f.Info(); err == nil {
				free -= info.Size()
			}
		}
	}
	return free, total, nil
}

func TestFullStoreFollowsWhenFull(t *testing.T) {
	fixture.Slow(t)
	for name, store := range map[string]spool.Options{"limit": {MaxBytes: 1 << 20}, "disk": {FS: smallDisk{segment.OS(), 1 << 20}}} {
		u := with(Policy{WhenFull: DropOldest})
		u.Policies, u.store = append(u.Policies, Policy{Name: "dear", Topics: []string{"dear"}, WhenFull: DropOldest, Priority: 1}), store
		t.Run(name, func(t *testing.T) {
			bubble(t, u, func(t *testing.T, s *site) {
				for range 100 {
					s.put("events", 1, 100)
					s.put("dear", 1, 100)
					if s.put("t", 10, 3000); name == "disk" {
						pass(300 * time.Millisecond) // the spool looks at the disk once a second
					}
				}
				pass(3 * time.Second)
				events, _ := s.read("events", 0)
				left, _ := s.read("t", s.cursor("core", "t").Offset())
				lost := s.stream("s").Lost
				if s.holds("dear", 100); len(events) != 100 || len(left) < 100 || len(left) > 400 || int64(len(left))+lost[StoreFull].Messages != 1000 {
					t.Errorf("%d events and %d of the telemetry are left; lost %+v", len(events), len(left), lost)
				}
			})
		})
	}
}

func TestNothingIsGivenUpWhereItMakesNoRoom(t *testing.T) {
	u := with(Policy{WhenFull: DropOldest})
	disk := onFaultFS(t, &u)
	bubble(t, u, func(t *testing.T, s *site) {
		for range 4 {
			s.put("t", 1, 40_000)
		}
		disk.SetFree(0) // by somebody else
		pass(2 * time.Second)
		s.refused("t", 1, 1, protocol.ServiceNotAvailable, "spool full")
		s.holds("s", 4)
	})
}
