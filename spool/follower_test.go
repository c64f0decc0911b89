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
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func inNewDir(t *testing.T, o Options) Options {
	o.Dir = t.TempDir()
	return o
}

func onFaultyDisk(t *testing.T, o Options) (Options, *faultfs.FS) {
	t.Helper()
	disk, err := faultfs.New(o.Dir)
	must(t, err)
	disk.SetFree(500e9)
	o.FS = disk
	return o, disk
}

// shipUntilError commits as much of the leader's log as a running follower accepts.
func shipUntilError(t *testing.T, leader, follower *Spool) error {
	t.Helper()
	for follower.End() < leader.End() {
		data, _, err := leader.ReadRaw(nil, follower.End(), 4000)
		must(t, err)
		end, err := follower.AppendRaw(follower.End(), data)
		if must(t, follower.Commit(end)); err != nil {
			return err
		}
	}
	return nil
}

func TestFollowerDeletesOnlyWhatItsLeaderHas(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		leader := openRole(t, inNewDir(t, o), Leader)
		appendTo(t, leader, "T", 0, 150)
		o.MaxBytes, o.MaxAge = 4*o.SegmentBytes, time.Second
		follower := openRole(t, o, Follower)
		stop := start(t, follower)
		for _, leaderStart := range []int64{-1, 0} {
			if leaderStart >= 0 {
				follower.RetainFrom(leaderStart)
			}
			err := shipUntilError(t, leader, follower)
			time.Sleep(time.Minute)
			if !errors.Is(err, ErrFull) || !errors.Is(follower.Writable(), ErrFull) || follower.log.Base() != 0 {
				t.Fatalf("AppendRaw: %v; Writable: %v; the log starts at %d", err, follower.Writable(), follower.log.Base())
			}
		}
		follower.RetainFrom(6*o.SegmentBytes - 1)
		synctest.Wait()
		must(t, errors.Join(follower.Writable(), shipUntilError(t, leader, follower)))
		if time.Sleep(time.Minute); follower.log.Base() != 5*o.SegmentBytes {
			t.Errorf("the log starts at %d, want %d", follower.log.Base(), 5*o.SegmentBytes)
		}
		stop()
		if !openRole(t, o, Leader).Crashed() {
			t.Error("a promotion is no crash start")
		}
	})
}

func TestWaitAfterTheCloseOfALeaderIsUnconfirmed(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		leader := openRole(t, o, Leader)
		stop := start(t, leader)
		var b Batch
		_, err := b.Add(leader.Queue("T", 0), &message.Message{Body: []byte("x")})
		must(t, errors.Join(err, leader.Append(&b)))
		leader.StopCommits()
		stop()
		if err := leader.WaitDurable(t.Context(), b.End()); !errors.Is(err, ErrUnconfirmed) || !errors.Is(err, ErrClosed) {
			t.Errorf("the wait has ended with %v", err)
		}
	})
}

func TestFollowerTakesNoMoreSpaceForShortSegments(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		o.SegmentBytes, o.MaxBytes = 1<<20, 4<<20
		leader, follower := openRole(t, inNewDir(t, o), Leader), openRole(t, o, Follower)
		if !canPunchHoles(t, o) {
			t.Skip("the file system cannot punch holes")
		}
		start(t, follower)
		for range 12 {
			appendTo(t, leader, "T", 0, 5)
			time.Sleep(time.Second) // the follower may fill its segment
			must(t, leader.log.EndSegmentIf(func(*segment.Segment) bool { return true }))
			must(t, shipUntilError(t, leader, follower))
		}
		time.Sleep(time.Second)
		if got, want := follower.retention.Bytes(), leader.retention.Bytes(); got > want {
			t.Errorf("the follower takes %d bytes, the leader %d", got, want)
		}
		wantState(t, follower, queueState(t, leader))
	})
}

func canPunchHoles(t *testing.T, o Options) bool {
	f, err := o.FS.Create(filepath.Join(t.TempDir(), "probe"))
	must(t, err)
	defer func() { must(t, f.Close()) }()
	return f.PunchHole(0, 4096) == nil
}

func TestFollowerContinuesWhenSpaceReturns(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		leader := openRole(t, inNewDir(t, o), Leader)
		o, disk := onFaultyDisk(t, o)
		follower := openRole(t, o, Follower)
		start(t, follower)
		for _, fill := range []func(){
			func() { disk.SetFree(1000) },
			func() {
				disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
					if op.Kind == faultfs.Write || op.Kind == faultfs.Create {
						return &faultfs.Fault{Err: syscall.ENOSPC}
					}
					return nil
				})
			},
		} {
			appendTo(t, leader, "T", 0, 40)
			fill()
			time.Sleep(2 * time.Second)
			if err := shipUntilError(t, leader, follower); !errors.Is(err, ErrFull) {
				t.Fatalf("on a full disk: %v", err)
			}
			disk.SetFree(500e9)
			disk.SetHook(nil)
			time.Sleep(2 * time.Second)
			must(t, shipUntilError(t, leader, follower))
			time.Sleep(time.Second)
			wantState(t, follower, queueState(t, leader))
		}
	})
}

// A follower rebuilds its queues without cursors, so it meets retained records that the leader has released.
func TestFollowerRebuildsAroundReleasedRecords(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		leader := leaderWithHistory(t, o)
		seed := seedOf(t, leader)
		wantSeedable(t, o, leader, seed)
		follower := openRole(t, o, Follower)
		leader.Queue("held", 0).Cursors()[0].Advance(10)
		must(t, leader.queues.Cursors().Save())
		expireAll(t, leader)
		follower.checkpoints.rebuild = true
		must(t, errors.Join(follower.checkpoints.save(), follower.Close()))
		follower = openRole(t, o, Follower)
		must(t, follower.RetainAs(leader.Retained()))
		if follower.End() < leader.End() { // the blank record
			_, err := follower.AppendRaw(follower.End(), message.BlankRecord(nil, int32(leader.End()-follower.End())))
			must(t, err)
		}
		commitAll(t, follower)
		runBackground(t, follower)
		wantState(t, follower, queueState(t, leader))
	})
}

func TestFollowerDerivesTombstones(t *testing.T) {
	fixture.Slow(t)
	// When the follower stops, if at all, before it has dispatched the new topic.
	for _, reopenAs := range []Role{Standalone, Follower, Leader} {
		eachLayout(t, func(t *testing.T, o Options) {
			leader := openRole(t, inNewDir(t, o), Leader)
			appendTo(t, leader, "T", 0, 20)
			expireAll(t, leader)
			s, err := OpenEmptyAt(o, leader.End())
			must(t, err)
			t.Cleanup(func() { _ = s.Close() })
			appendTo(t, leader, "T", 0, 3)
			appendTo(t, leader, "T", 1, 1)
			appendTo(t, leader, "T", 0, 1)
			ship(t, leader, s, 4000)
			commitAll(t, s)
			must(t, s.checkpoints.save())
			wantState(t, s, queueState(t, leader))

			must(t, leader.DeleteTopic("T"))
			appendTo(t, leader, "T", 2, 2) // a queue that the old topic never used
			appendTo(t, leader, "T", 0, 2)
			ship(t, leader, s, 4000)
			if reopenAs != Standalone {
				must(t, s.Close())
				s = openRole(t, o, reopenAs)
			}
			commitAll(t, s)
			wantState(t, s, queueState(t, leader))
			if !slices.Equal(s.Tombstones(), leader.Tombstones()) {
				t.Errorf("tombstones %v, want %v", s.Tombstones(), leader.Tombstones())
			}
			if reopenAs != Leader {
				must(t, s.Close())
				s = openRole(t, o, Leader)
			}
			for id := range int32(3) {
				appendTo(t, leader, "T", id, 1)
				appendTo(t, s, "T", id, 1)
			}
			wantState(t, s, queueState(t, leader))
		})
	}
}

func TestRepeatedQueueOffsetDeletesNothing(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		leader, follower := openRole(t, inNewDir(t, o), Leader), openRole(t, o, Follower)
		appendTo(t, leader, "T", 0, 3)
		consumequeue.TargetOf(leader.Queue("T", 0)).Reset(2)
		appendTo(t, leader, "T", 0, 2)
		catchUp(t, leader, follower)
		if q := follower.Queue("T", 0); len(bodies(t, follower, q)) != 4 || len(follower.Tombstones()) > 0 {
			t.Errorf("the queue has [%d, %d), with tombstones %v", q.Min(), q.Max(), follower.Tombstones())
		}
	})
}

func TestLateTombstoneSparesNewQueues(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		leader, follower := openRole(t, inNewDir(t, o), Leader), openRole(t, o, Follower)
		appendTo(t, leader, "T", 0, 3)
		version := leader.TombstoneVersion()
		if must(t, leader.DeleteTopic("T")); leader.TombstoneVersion() == version {
			t.Error("the version of the tombstones has not changed")
		}
		appendTo(t, leader, "T", 1, 2)
		ship(t, leader, follower, 4000)
		commitAll(t, follower)
		for range 2 {
			catchUp(t, leader, follower)
			wantState(t, follower, queueState(t, leader))
		}
		if err := follower.ApplyTombstones([]Tombstone{{"../T", 1}}); err == nil {
			t.Error("a tombstone with a path as its topic is accepted")
		}
	})
}

func TestLeaderKeepsCursorsOnHiddenRecords(t *testing.T) {
	eachKindOfStore(t, func(t *testing.T, o Options) {
		s := openRole(t, o, Leader)
		appendTo(t, s, "T", 0, 20)
		_, err := s.Cursor("reader", s.Queue("T", 0), 20)
		must(t, errors.Join(err, s.queues.Cursors().Save(), s.Close()))
		for range 2 { // neither Open nor the stop waits for a Commit
			s = openRole(t, o, Leader)
			stop := start(t, s)
			time.Sleep(time.Minute)
			if q, cursors := s.Queue("T", 0), s.Cursors(); q.Max() != 0 || cursors[0].Durable != 20 {
				t.Errorf("%d messages are visible, and the cursors are %+v", q.Max(), cursors)
			}
			stop()
		}
	})
}

// A sidecar saves mirrored files before its cursors, which waits for the followers.
func TestLeaderAppendsWhileCursorSaveWaits(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		o.KeepUnread, o.MaxBytes, o.CursorInterval = true, 4*o.SegmentBytes, time.Hour
		s := openRole(t, o, Leader)
		q := s.Queue("T", 0)
		c, err := s.Cursor("reader", q, 0)
		must(t, err)
		confirmed := make(chan struct{})
		s.BeforeCursorSave(func() { <-confirmed })
		start(t, s)
		for err == nil {
			var b Batch
			_, err = b.Add(q, msg(strings.Repeat("x", 1000)))
			err = errors.Join(err, s.Append(&b))
			commitAll(t, s)
			c.Advance(q.Max())
		}
		if time.Sleep(time.Minute); !errors.Is(err, ErrFull) || s.Shortage() > 0 {
			t.Errorf("with unsaved cursors: %v, shortage %d", err, s.Shortage())
		}
		close(confirmed)
		synctest.Wait()
		must(t, s.Writable())
	})
}

// Under synctest, a goroutine that waits for a mutex keeps the timer of its holder from firing.
func TestNoLockIsHeldAcrossTheFlushWindow(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		o.FlushWindow = time.Hour
		s := openRole(t, o, Leader)
		start(t, s)
		appendKeyed(t, s, 0, 3)
		time.Sleep(time.Second) // a flush is in its window
		before := time.Now()
		if must(t, s.DeleteTopic("keyed")); time.Since(before) > 0 {
			t.Errorf("the deletion has waited for %v", time.Since(before))
		}
	})
}

func TestExpiredQueueKeepsItsOffsets(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		s := openRole(t, o, Standalone)
		appendTo(t, s, "T", 0, 21)
		expireAll(t, s)
		for _, clean := range []bool{false, true, false} {
			shutDown(t, s, clean)
			s = openRole(t, o, Standalone)
			wantState(t, s, []string{"T/0 [21, 21) []"})
		}
		appendTo(t, s, "other", 0, 1)
		want := queueState(t, s)
		s.checkpoints.rebuild = true
		must(t, errors.Join(s.checkpoints.save(), s.Close()))
		wantState(t, openRole(t, o, Standalone), want)
	})
}

func TestExpiredQueueKeepsItsOffsetsIfOldFilesReturn(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		o := testOptions(t, t.TempDir())
		o.PackQueues, o.QueueFileEntries = false, 8
		s := openRole(t, o, Standalone)
		appendTo(t, s, "T", 0, 21)
		first := globSorted(t, o.Dir, "consumequeue", "T", "0", "*")[0]
		data, err := os.ReadFile(first)
		expireAll(t, s)
		must(t, errors.Join(err, s.Close(), os.WriteFile(first, data, 0o600))) // its removal was not durable
		wantState(t, openRole(t, o, Standalone), []string{"T/0 [21, 21) []"})
	})
}

func TestExpiredQueueIsDeletedDespiteACrash(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		s := openRole(t, o, Standalone)
		appendTo(t, s, "T", 0, 21)
		expireAll(t, s)
		_, err := s.queues.DeleteTopic("T", func() bool { return false }) // without the checkpoint that follows
		must(t, err)
		appendTo(t, s, "T", 0, 2)
		want := queueState(t, s)
		must(t, s.Close())
		wantState(t, openRole(t, o, Standalone), want)
	})
}

func TestFailedSegmentCreationIsRetriedSlowly(t *testing.T) {
	eachLayout(t, func(t *testing.T, o Options) {
		o, disk := onFaultyDisk(t, o)
		s := openRole(t, o, Standalone)
		var tries atomic.Int64
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			// The limit ends a busy loop, during which the bubble's time stands still.
			if op.Kind == faultfs.Create && filepath.Base(filepath.Dir(op.Name)) == "commitlog" && tries.Add(1) < 1000 {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		start(t, s)
		for range 10 {
			put(t, s, s.Queue("T", 0), strings.Repeat("x", 1000))
		}
		if time.Sleep(10 * time.Second); tries.Load() == 0 || tries.Load() > 50 {
			t.Errorf("%d tries in 10 s", tries.Load())
		}
		disk.SetHook(nil)
		if time.Sleep(2 * time.Second); !s.log.Segments().Ready() {
			t.Error("no segment is prepared after space has returned")
		}
	})
}
