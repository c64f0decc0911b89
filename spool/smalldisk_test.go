package spool_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/index"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

const largeDisk = 1 << 40

func inBothFlushModes(t *testing.T, name string, test func(*testing.T, spool.FlushMode)) {
	for _, mode := range []spool.FlushMode{spool.FlushSync, spool.FlushAsync} {
		t.Run(name+"/"+mode.String(), func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) { test(t, mode) })
		})
	}
}

func TestSmallDiskFillsOnlyWithBacklog(t *testing.T) {
	fixture.Slow(t)
	for name, total := range map[string]int64{"small disk": 20 * mib, "large disk that others have filled": largeDisk} {
		inBothFlushModes(t, name, func(t *testing.T, mode spool.FlushMode) {
			s := newSizedStore(t, total, 20*mib)
			s.options.Flush = mode
			s.restart()
			s.stream(100, 250_000)
			forwarded := s.sent
			if s.fill(250_000); s.sent-forwarded < 24 {
				t.Errorf("only %d messages fit during an outage", s.sent-forwarded)
			}
			s.restart()
			s.wantMessages(forwarded)
			s.cursor().Advance(s.sent)
			settle()
			s.stream(40, 250_000)
			s.stream(5, 4*mib)
			s.restart()
			s.stream(10, 1000)
			s.wantMessages(s.sent - 10)
			if s.verify(); s.disk.overdrawn.Load() {
				t.Error("the store ran out of disk space")
			}
		})
	}
}

// The first release leaves this state on a small disk: forwarded messages in the active
// segment, and blocks filled ahead in it and in the next one.
func TestActiveAndPreparedSegmentsYieldTheirSpace(t *testing.T) {
	fixture.Slow(t)
	for _, backlog := range []int64{0, 2} {
		inBothFlushModes(t, fmt.Sprint("backlog ", backlog), func(t *testing.T, mode spool.FlushMode) {
			s := newSizedStore(t, largeDisk, largeDisk)
			s.options.Flush, s.options.SegmentBytes = mode, 16*mib
			s.restart()
			s.stream(40, 250_000)
			for range backlog {
				s.must(s.send(1, 1000))
			}
			settle()
			s.disk.available.Store(diskUsage(s.options.Dir) + mib)
			settle()
			s.wantMessages(s.sent - backlog)
			if used := diskUsage(filepath.Join(s.options.Dir, "commitlog")); used > 4*mib {
				t.Errorf("the log still takes %d bytes", used)
			}
			s.stream(60, 250_000)
			s.verify()
		})
	}
}

func TestLoweredLimitKeepsTheBacklog(t *testing.T) {
	fixture.Slow(t)
	inBothFlushModes(t, "sidecar", func(t *testing.T, mode spool.FlushMode) {
		s := newSizedStore(t, largeDisk, largeDisk)
		s.options.Flush = mode
		s.restart()
		for range 40 {
			s.must(s.send(1, 250_000))
		}
		s.options.SegmentBytes, s.options.MaxBytes = mib, 4*mib
		s.restart()
		s.fill(250_000)
		s.restart()
		s.wantMessages(0)
		s.cursor().Advance(s.sent)
		settle()
		for range 40 {
			if s.stream(1, 250_000); diskUsage(filepath.Join(s.options.Dir, "commitlog")) > s.options.MaxBytes {
				t.Fatalf("the log exceeds the new limit: %+v", s.Stats())
			}
		}
		// Short segments count with their real size when the limit rises again.
		s.options.SegmentBytes, s.options.MaxBytes = 64*mib, 256*mib
		first := s.queue().Min()
		s.restart()
		s.stream(10, 250_000)
		s.wantMessages(first)
		s.verify()
	})
}

func TestLoweredLimitKeepsABrokersNewestMessages(t *testing.T) {
	fixture.Slow(t)
	inBothFlushModes(t, "broker", func(t *testing.T, mode spool.FlushMode) {
		s := newSizedStore(t, largeDisk, largeDisk).asBroker()
		s.options.Flush = mode
		s.restart()
		s.stream(40, 250_000)
		s.options.MaxBytes = 4 * mib
		s.restart()
		settle()
		var pinned spool.Records // a slow read must not cost newer messages
		s.must(s.Read(s.queue(), 0, spool.Limit{Messages: 1}, nil, &pinned).Err)
		defer pinned.Release()
		for range 30 {
			s.wantMessages(s.sent - 8)
			s.stream(1, 250_000)
		}
		if used := diskUsage(filepath.Join(s.options.Dir, "commitlog")); used > s.options.MaxBytes {
			t.Errorf("the log takes %d bytes", used)
		}
		s.verify()
	})
}

func TestBrokerOnASmallDiskDeletesOnlyOldMessages(t *testing.T) {
	fixture.Slow(t)
	inBothFlushModes(t, "20 MiB", func(t *testing.T, mode spool.FlushMode) {
		s := newSizedStore(t, 20*mib, 20*mib).asBroker()
		s.options.Flush = mode
		s.restart()
		s.fill(250_000)
		s.options.SegmentBytes = 8 * mib
		s.restart()
		for range 5 {
			s.stream(20, 250_000)
			s.wantMessages(s.sent - 30)
		}
		if s.verify(); s.disk.overdrawn.Load() {
			t.Error("the store ran out of disk space")
		}
	})
}

func TestBrokerKeepsOneSegmentOfMessagesUntilTheyExpire(t *testing.T) {
	fixture.Slow(t)
	for name, before := range map[string]int64{"short segments": 20 * mib, "one long segment": largeDisk} {
		t.Run(name, func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) {
				s := newSizedStore(t, 20*mib, before).asBroker()
				s.options.Flush, s.options.MaxAge = spool.FlushAsync, time.Minute
				s.restart()
				s.stream(40, 250_000)
				s.disk.available.Store(diskUsage(s.options.Dir) + mib)
				time.Sleep(50 * time.Second)
				if s.wantMessages(0); !errors.Is(s.send(1, 100), spool.ErrFull) {
					t.Fatal("a full disk accepts a message")
				}
				time.Sleep(15 * time.Second)
				s.stream(20, 250_000)
				s.verify()
			})
		})
	}
}

func TestIndexAndQueuesOfDeletedMessagesYieldTheirSpace(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newSizedStore(t, 24*mib, 24*mib).asBroker()
		s.options.Flush, s.options.Index, s.options.SegmentBytes = spool.FlushAsync, index.RocketMQ, 4*mib
		s.restart()
		for range 300 { // 18 MB of index entries and 6 MB of queue entries
			s.must(s.send(1000, 8))
			time.Sleep(50 * time.Millisecond)
		}
		s.restart()
		s.wantMessages(s.sent - 20_000)
		var found spool.Records
		defer found.Release()
		_, err := s.Find(t.Context(), spool.KeyQuery{Topic: "t", Key: "b", Max: 5}, &found)
		stale := diskUsage(filepath.Join(s.options.Dir, "consumequeue")) + diskUsage(filepath.Join(s.options.Dir, "quarantine"))
		if err != nil || found.Len() != 5 || stale > 0 || s.disk.overdrawn.Load() {
			t.Errorf("found %d by key: %v; %d stale bytes; out of space: %v", found.Len(), err, stale, s.disk.overdrawn.Load())
		}
	})
}

func TestFullDiskDeletesOnlyIndexesFromTheQuarantine(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSizedStore(t, 20*mib, 20*mib)
		dir, messages := filepath.Join(s.options.Dir, "quarantine"), "00000000000000004096-512"
		s.must(os.Mkdir(dir, 0o700))
		for _, name := range []string{messages, "units-1798249731132", "catalog.tmp-1798249731540", "20261226014907201-1798249747761"} {
			s.must(os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600))
		}
		s.restart()
		s.disk.available.Store(0)
		settle()
		if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != messages {
			t.Errorf("the quarantine has %v: %v", left, err)
		}
	})
}

func TestSegmentsAreFilledWithoutSparseFiles(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newSizedStore(t, 20*mib, 20*mib)
		s.options.SegmentBytes, s.disk.FS = 8*mib, testfs.Dense(s.disk.FS)
		s.restart()
		if s.stream(30, 250_000); s.Stats().MaxOffset > 8*mib {
			t.Errorf("a segment ended early: %+v", s.Stats())
		}
	})
}

// Cuts the power before every file system call while a store ends its active segment, drops the
// prepared one, copies the backlog, deletes the segment, and goes on in short ones.
func TestPowerCutWhileSegmentsEndEarly(t *testing.T) {
	fixture.Slow(t)
	inBothFlushModes(t, "cut", func(t *testing.T, mode spool.FlushMode) {
		s := newSizedStore(t, largeDisk, largeDisk)
		disk, err := faultfs.New(s.options.Dir)
		s.must(err)
		s.disk.FS, s.options.Flush, s.options.SegmentBytes, s.options.PackQueues = disk, mode, 2*mib, false
		s.restart()
		s.stream(12, 100_000)
		forwarded := s.sent
		s.must(s.send(2, 1000))
		settle()

		var mu sync.Mutex
		rng, images, acknowledged := rand.New(rand.NewPCG(1, 2)), map[string]int64{}, s.sent
		// The disk must stay short after the prepared segment is deleted, or the copy would not be needed.
		prepared := diskUsage(filepath.Join(s.options.Dir, "commitlog", segment.FileName(2*mib)))
		s.disk.available.Store(diskUsage(s.options.Dir) - prepared + 3500<<10)
		s.must(disk.Remove(filepath.Join(s.options.Dir, "ballast"))) // 2 MiB in every image
		s.disk.available.Add(-2 * mib)
		root := t.TempDir()
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			mu.Lock()
			defer mu.Unlock()
			if image := filepath.Join(root, fmt.Sprint(op.N)); op.Kind != faultfs.Read && op.Kind != faultfs.Map {
				if images[image] = acknowledged; disk.Crash(rng, image) != nil {
					t.Errorf("cannot simulate a power cut before call %d", op.N)
				}
			}
			return nil
		})
		settle()
		for range 4 {
			s.must(s.send(1, 100_000))
			mu.Lock()
			acknowledged = s.sent
			mu.Unlock()
		}
		disk.SetHook(nil)
		if st := s.Stats(); st.Retired == 0 || st.HeldBytes == 0 || st.Segments < 2 {
			t.Fatalf("the test missed a step: %+v", st)
		}
		for image, acknowledged := range images {
			wantRecovery(s, image, forwarded, acknowledged)
		}
	})
}

// wantRecovery requires that a copy of a store has the messages [from, to) and accepts more.
func wantRecovery(original *sizedStore, dir string, from, to int64) {
	t := original.t
	s := newSizedStore(t, largeDisk, original.disk.available.Load())
	s.options = original.options
	s.options.Dir, s.options.FS = dir, s.disk
	s.restart()
	if s.sent = s.queue().Max(); s.sent < to {
		t.Fatalf("%s has %d of %d messages", dir, s.sent, to)
	}
	s.wantMessages(from)
	s.cursor().Advance(s.sent)
	settle()
	s.stream(1, 1000)
	s.verify()
}

// Recovery writes the end of the log again. It must skip the hole after a blank record.
func TestRecoveryLeavesShortSegmentsSparse(t *testing.T) {
	inBothFlushModes(t, "kill", func(t *testing.T, mode spool.FlushMode) {
		s := newSizedStore(t, 20*mib, 20*mib)
		s.options.Flush = mode
		s.restart()
		s.stream(1, 1000)
		s.stop()
		var err error
		s.Spool, err = spool.Open(s.options)
		s.must(err)
		for range 3 {
			s.must(s.Append(s.batch(1, mib)))
			s.sent++
		}
		s.must(s.Close())
		s.restart()
		s.stream(1, 1000)
		if s.wantMessages(1); diskUsage(s.options.Dir) > 16*mib {
			t.Errorf("the store takes %d bytes", diskUsage(s.options.Dir))
		}
	})
}
