package spool

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// abovePacked makes stores give up RocketMQ's layout beyond n queues for one test.
func abovePacked(t *testing.T, n int) {
	was := consumequeue.PackAbove
	consumequeue.PackAbove = n
	t.Cleanup(func() { consumequeue.PackAbove = was })
}

func wantEach(t *testing.T, s *Spool, topics, messages int) {
	t.Helper()
	var want []string
	for i := range messages {
		want = append(want, fmt.Sprint(i))
	}
	for i := range topics {
		if got := bodies(t, s, s.Queue(fmt.Sprintf("T%d", i), 0)); !slices.Equal(got, want) {
			t.Errorf("T%d has %q, want %d messages", i, got, messages)
		}
	}
}

// A store of many queues gives up their files while it is read and written to, and
// whatever a crash leaves of that opens.
func TestManyQueuesArePacked(t *testing.T) {
	fixture.Slow(t)
	abovePacked(t, 40)
	o := testOptions(t, t.TempDir())
	o.PackQueues, o.QueueFileEntries = false, 4
	s := mustOpen(t, o)
	putEach := func(from, to, message int) {
		var b Batch
		for i := from; i < to; i++ {
			if _, err := b.Add(s.Queue(fmt.Sprintf("T%d", i), 0), msg(fmt.Sprint(message))); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Append(&b); err != nil {
			t.Fatal(err)
		}
		if err := s.WaitDurable(t.Context(), b.End()); err != nil {
			t.Fatal(err)
		}
		if err := s.queues.DispatchAll(); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 10 {
		putEach(0, 30, i)
	}
	if err := s.checkpoints.save(); err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var readers sync.WaitGroup
	readers.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				wantEach(t, s, 30, 10)
			}
		}
	})
	for i := range 10 {
		putEach(30, 60, i)
	}
	if packed := s.queues.FileEntries() == 0; !packed {
		t.Error("60 queues have files of their own")
	}
	before := copyStore(t, o.Dir)
	if err := s.checkpoints.save(); err != nil {
		t.Fatal(err)
	}
	close(stop)
	readers.Wait()
	after := copyStore(t, o.Dir)
	if _, err := os.Stat(filepath.Join(after, consumequeue.FilesDir)); !os.IsNotExist(err) {
		t.Errorf("the files are still there: %v", err)
	}
	// The crash after the checkpoint and before the files were removed.
	between := copyStore(t, after)
	if err := os.CopyFS(filepath.Join(between, consumequeue.FilesDir), os.DirFS(filepath.Join(before, consumequeue.FilesDir))); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for name, dir := range map[string]string{"before the checkpoint": before, "between": between, "after": after} {
		o := o
		o.Dir = dir
		s := mustOpen(t, o)
		t.Log(name)
		wantEach(t, s, 60, 10)
		start(t, s)()
		checkStore(t, dir, int64(o.QueueFileEntries), true)
	}
}

// Queues that somebody only asked for, and those of deleted topics, cost no files.
func TestQueuesWithoutMessagesKeepTheLayout(t *testing.T) {
	abovePacked(t, 3)
	o := testOptions(t, t.TempDir())
	o.PackQueues = false
	s := mustOpen(t, o)
	defer s.Close()
	for i := range 10 {
		name := fmt.Sprint("T", i)
		s.Queue(name, 1)
		put(t, s, s.Queue(name, 0), "message")
		if err := s.queues.DispatchAll(); err != nil {
			t.Fatal(err)
		}
		if i > 0 {
			if err := s.DeleteTopic(name); err != nil {
				t.Fatal(err)
			}
		}
	}
	if packed := s.queues.FileEntries() == 0; packed {
		t.Error("one queue with messages has no files of its own")
	}
}

// A process is killed before its checkpoint is synced. The next one believes what is in the
// page cache, and gives blocks to other queues that the checkpoint before needs: a power
// cut must not bring that one back.
func TestPowerCutAfterKill(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(12) {
		root := t.TempDir()
		o := testOptions(t, filepath.Join(root, "live"))
		o.PackQueues = true
		if err := os.Mkdir(o.Dir, 0o755); err != nil {
			t.Fatal(err)
		}
		ffs, err := faultfs.New(o.Dir)
		if err != nil {
			t.Fatal(err)
		}
		o.FS = ffs
		atSync := func(do func() *faultfs.Fault) {
			ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
				if op.Kind == faultfs.Sync && filepath.Base(op.Name) == "checkpoint" {
					return do()
				}
				return nil
			})
		}
		s := mustOpen(t, o)
		put40 := func(topic string) {
			for i := range 40 {
				put(t, s, s.Queue(topic, 0), fmt.Sprint(topic, i))
			}
		}
		put40("Deleted")
		put40("Kept") // so that blocks beside stay in use
		if err := errors.Join(s.queues.DispatchAll(), s.checkpoints.save()); err != nil {
			t.Fatal(err)
		}
		killed := errors.New("killed")
		atSync(func() *faultfs.Fault { return &faultfs.Fault{Err: killed} })
		if err := s.DeleteTopic("Deleted"); !errors.Is(err, killed) {
			t.Fatal(err)
		}
		put(t, s, s.Queue("Deleted", 0), "new")
		put40("Other")
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		var cuts []string
		atSync(func() *faultfs.Fault {
			cuts = append(cuts, filepath.Join(root, fmt.Sprint("cut", len(cuts))))
			if err := ffs.Crash(newRand(seed), cuts[len(cuts)-1]); err != nil {
				t.Error(err)
			}
			return nil
		})
		s = mustOpen(t, o)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		o.FS = testfs.New()
		for _, o.Dir = range cuts {
			s = mustOpen(t, o)
			if got := bodies(t, s, s.Queue("Deleted", 0)); !slices.Equal(got, []string{"new"}) {
				t.Errorf("seed %d: the deleted topic has %q", seed, got)
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// RocketMQ's broker makes queues of its own from the log of a packed store. Afterwards it has
// what the broker stored, and a queue without messages goes on where it was.
func TestPackedStoreBackFromRocketMQ(t *testing.T) {
	o := testOptions(t, t.TempDir())
	o.PackQueues, o.SegmentBytes, o.MaxBytes = true, 16<<10, 64<<10
	s := mustOpen(t, o)
	idle, begun, busy := s.Queue("Idle", 0), s.Queue("Begun", 0), s.Queue("Busy", 0)
	for range 10 {
		put(t, s, idle, "old")
		put(t, s, begun, "old")
	}
	for idle.Min() < 10 || begun.Min() < 10 {
		put(t, s, busy, strings.Repeat("x", 3000))
		runOnce(t, s)
	}
	shutDown(t, s, true)
	end := s.Stats().MaxOffset
	m := msg("theirs")
	m.Topic, m.PhysicalOffset, m.StoreTimestamp, m.StoreHost = "Begun", end, time.Now().UnixMilli(), m.BornHost
	record, err := message.AppendRecord(nil, m, false)
	if err != nil {
		t.Fatal(err)
	}
	seg := s.log.Segments().Find(end)
	overwrite(t, filepath.Join(o.Dir, "commitlog", segment.FileName(seg.Base())), int(end-seg.Base()), record)
	theirs := filepath.Join(o.Dir, consumequeue.FilesDir, "Begun", "0")
	if err := os.MkdirAll(theirs, 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(theirs, segment.FileName(0)), string(consumequeue.AppendEntry(nil, consumequeue.Entry{LogOffset: end, Size: int32(len(record))})))
	write(t, filepath.Join(o.Dir, "lock"), "lock")
	for range 2 { // the second time it is ours again
		s = mustOpen(t, o)
		if got := bodies(t, s, s.Queue("Begun", 0)); !slices.Equal(got, []string{"theirs"}) {
			t.Errorf("the queue that the broker began anew has %q", got)
		}
		if got := s.Queue("Idle", 0).Max(); got != 10 {
			t.Errorf("a queue without messages goes on at %d, not 10", got)
		}
		if got := s.Queue("Busy", 0).Max(); got != busy.Max() {
			t.Errorf("a queue ends at %d, not %d", got, busy.Max())
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A disk without room for all units keeps the queues' files, and nothing of the try.
func TestQueuesStayWithoutRoom(t *testing.T) {
	o := testOptions(t, t.TempDir())
	o.PackQueues = false
	s := mustOpen(t, o)
	for i := range 5 {
		put(t, s, s.Queue(fmt.Sprintf("T%d", i), 0), "0")
	}
	if err := errors.Join(s.queues.DispatchAll(), s.checkpoints.save(), s.Close()); err != nil {
		t.Fatal(err)
	}
	// A kill in the middle of a try leaves units as well.
	if err := os.Mkdir(filepath.Join(o.Dir, consumequeue.PackedDir), 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, filepath.Join(o.Dir, consumequeue.PackedDir, "units"), "some")
	abovePacked(t, 2)
	ffs, err := faultfs.New(o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	tried := false
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Write && op.Name == filepath.Join(o.Dir, consumequeue.PackedDir, "units") {
			tried = true
			return &faultfs.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	o.FS = ffs
	s = mustOpen(t, o)
	if err := s.queues.DispatchAll(); err != nil || !tried {
		t.Errorf("dispatch: %v, tried %v", err, tried)
	}
	wantEach(t, s, 5, 1)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{consumequeue.PackedDir, "quarantine"} {
		if _, err := os.Stat(filepath.Join(o.Dir, name)); !os.IsNotExist(err) {
			t.Errorf("%s is there: %v", name, err)
		}
	}
}
