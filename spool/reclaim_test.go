package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/consumequeue"
	"github.com/sluicemq/sluice/spool/internal/retention"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func TestHeldMessagesInEverySegmentRefuseNobody(t *testing.T) {
	fixture.Slow(t)
	e := newEdge(t, 8, true)
	first := func() string {
		var recs Records
		defer recs.Release()
		e.must(e.s.ReadAt(0, &recs))
		return fmt.Sprint(recs.AppendTo(nil), recs.Bytes(), e.s.StoreTime(e.s.Queue("events", 0), 0))
	}
	e.outage(1)
	before := first()
	for range 300 {
		if e.outage(1); sizeOf(e.o.Dir, "commitlog", "spare", "held") > e.o.MaxBytes {
			t.Fatalf("the files are beyond the limit: %+v", e.s.Stats())
		}
	}
	e.retain()
	e.check(e.s, "after 300 segments")
	if first() != before {
		t.Error("the first record has changed")
	}
	if st, files := e.s.Stats(), len(e.s.log.Retained().Files()); files > 30 || st.CopiedBytes > st.AppendedBytes/10 || e.s.Shortage() > 0 {
		t.Errorf("%d files, %d bytes copied for %d appended, shortage %d", files, st.CopiedBytes, st.AppendedBytes, e.s.Shortage())
	}
}

// sizeOf is the length of the files in some directories of a store.
func sizeOf(store string, dirs ...string) (n int64) {
	for _, dir := range dirs {
		entries, _ := os.ReadDir(filepath.Join(store, dir))
		for _, entry := range entries {
			if info, err := entry.Info(); err == nil {
				n += info.Size()
			}
		}
	}
	return n
}

func TestRoomComesBackBehindSegmentsThatAreAllHeld(t *testing.T) {
	defer func(was int64) { retention.MaxEntriesPerUpdate = was }(retention.MaxEntriesPerUpdate)
	retention.MaxEntriesPerUpdate = 7
	e := newEdge(t, 16, true)
	for range 32 {
		e.must(e.send("events", 3900))
	}
	e.outage(40)
	e.retain()
	e.check(e.s, "afterwards")
}

func TestOnlyUnforwardedMessagesFillTheStore(t *testing.T) {
	e := newEdge(t, 16, true)
	warned := false
	for e.send("events", 3900) == nil {
		e.retain()
		warned = e.s.Shortage() > 0
	}
	if st := e.s.Stats(); len(e.sent["events"]) != 16*4 || st.CopiedBytes > 0 || !warned {
		t.Fatalf("%d messages were taken, %d bytes copied, shortage told before: %v", len(e.sent["events"]), st.CopiedBytes, warned)
	}
	e.cursor("events").Advance(e.s.Shortage() / 3900) // the round saves it
	if e.retain(); e.s.Shortage() > 0 {
		t.Errorf("still short of %d bytes", e.s.Shortage())
	}
	e.must(e.send("events", 3900))
}

func TestOldSegmentsGoAroundHeldMessages(t *testing.T) {
	fixture.Bubble(t, testOldSegmentsGoAroundHeldMessages)
}

func testOldSegmentsGoAroundHeldMessages(t *testing.T) {
	e := newEdge(t, 0, true)
	e.outage(6)
	if e.retain(); e.s.Stats().CopiedBytes > 0 {
		t.Error("copied without need")
	}
	e.s.retention.NoteEnd()
	time.Sleep(100 * time.Hour)
	if e.retain(); e.s.Stats().Segments > 2 {
		t.Errorf("%d segments are left", e.s.Stats().Segments)
	}
	e.check(e.s, "afterwards")
}

// A smallFS has room for so many bytes of log, held records and their ballast.
type smallFS struct {
	segment.FS
	size int64
}

func (f *smallFS) Space(dir string) (free, total int64, err error) {
	return max(f.size-f.used(dir), 0), f.size, nil
}

func (f *smallFS) used(dir string) (n int64) {
	if info, err := f.Stat(filepath.Join(dir, retention.CopyBallast)); err == nil {
		n = info.Size()
	}
	return n + sizeOf(dir, "commitlog", "spare", "held")
}

func TestHeldMessagesDoNotFillASmallDisk(t *testing.T) {
	fixture.Slow(t)
	e := newEdge(t, 0, true)
	disk := &smallFS{e.ffs, 20 * e.o.SegmentBytes}
	e.o.FS = disk
	e.restart()
	for range 60 {
		e.outage(1)
		e.retain()
	}
	disk.size = disk.used(e.o.Dir) // another program takes the rest
	e.retain()
	e.outage(1)
	e.check(e.s, "after a disk without a free byte")
	for n := 0; e.send("events", 3900) == nil && n < 100; n++ { // faster than retention looks
	}
	if free, _, _ := disk.Space(e.o.Dir); free == 0 || !errors.Is(e.s.Writable(), ErrFull) {
		t.Errorf("appends have left %d bytes of the reserve: %v", free, e.s.Writable())
	}
}

func TestACopyThatKeepsFailingIsTriedSeldom(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		e, tries := newEdge(t, 5, true), 0
		e.outage(5)
		e.ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind != faultfs.Write || filepath.Base(op.Name) != "part" {
				return nil
			}
			tries++
			return &faultfs.Fault{Err: syscall.EDQUOT}
		})
		for range 10 {
			e.retain()
		}
		e.ffs.SetHook(nil)
		time.Sleep(retention.FailureBackoff)
		if e.retain(); tries != retention.MaxQuickFailures || e.s.Stats().HeldBytes == 0 {
			t.Errorf("%d tries, then %d bytes copied", tries, e.s.Stats().HeldBytes)
		}
		e.check(e.s, "afterwards")
	})
}

func TestHeldMessagesOutliveLostMetadata(t *testing.T) {
	fixture.Slow(t)
	for _, lost := range []string{"*queue*", "checkpoint", "cursors.*", "format.*", "*queue* checkpoint cursors.*"} {
		for _, packed := range []bool{true, false} {
			e := newEdge(t, 5, packed)
			e.outage(12)
			e.restart(strings.Fields(lost)...)
			e.retain()
			e.restart()
			e.retain() // still before a lane has made its cursor
			e.check(e.s, "without "+lost)
			e.outage(6)
			e.retain()
			e.check(e.s, "later without "+lost)
		}
	}
}

func TestHeldMessagesThatNobodyClaimsGo(t *testing.T) {
	fixture.Bubble(t, testHeldMessagesThatNobodyClaimsGo)
}

func testHeldMessagesThatNobodyClaimsGo(t *testing.T) {
	e := newEdge(t, 5, true)
	e.outage(12)
	e.restart("cursors.*")
	time.Sleep(73 * time.Hour)
	if e.retain(); e.s.Stats().HeldBytes > 0 {
		t.Errorf("%v are left", e.s.log.Retained().Files())
	}
}

func TestEarlierVersionsAreKeptFromHeldRecords(t *testing.T) {
	e := newEdge(t, 5, true)
	needs := func() bool {
		text, err := os.ReadFile(filepath.Join(e.o.Dir, segment.FormatFile))
		e.must(err)
		return bytes.Contains(text, []byte(segment.FeatureHeld))
	}
	if e.outage(8); !needs() {
		t.Error("the format does not name them")
	}
	e.pass("events", 0)
	e.endKeepTime()
	if e.retain(); needs() {
		t.Error("the format names them when they are gone")
	}
}

func TestDamageOfHeldRecordsIsReportedAndPassed(t *testing.T) {
	fixture.Slow(t)
	for name, damage := range map[string]func(path string, data []byte) error{
		"flipped": func(path string, data []byte) error {
			data[len(data)/2] ^= 1
			return os.WriteFile(path, data, 0)
		},
		"cut short": func(path string, data []byte) error { return os.Truncate(path, int64(len(data)-1)) },
		"removed":   func(path string, _ []byte) error { return os.Remove(path) },
	} {
		e := newEdge(t, 5, true)
		e.outage(60)
		e.must(e.s.stop())
		path := globSorted(t, e.o.Dir, "held", "*")[1]
		data, err := os.ReadFile(path)
		e.must(errors.Join(err, damage(path, data)))
		findings, _ := inspect(t, e.o.Dir)
		e.s = mustOpen(t, e.o)
		got, _ := readAll(t, e.s, e.s.Queue("events", 0))
		want := 1
		if name == "removed" {
			want = bytes.Count(data, []byte("events "))
		}
		listed := want + 1 // the start reports the file, and the reader each message
		if name == "flipped" {
			listed = want
		}
		if len(got) != 60-want || len(e.s.Losses()) != listed || len(findings) == 0 {
			t.Errorf("%s: %d of 60 read, %d listed as lost, want %d; verify says %q", name, len(got), len(e.s.Losses()), want, findings)
		}
	}
}

func TestUnitOfAHeldRecordIsMended(t *testing.T) {
	e := newEdge(t, 5, false)
	e.outage(12)
	e.retain()
	overwrite(t, globSorted(t, e.o.Dir, consumequeue.FilesDir, "events", "0", "*")[0], 3*consumequeue.EntrySize,
		consumequeue.AppendEntry(nil, consumequeue.Entry{LogOffset: 77, Size: 200}))
	e.check(e.s, "with a damaged unit")
}

func TestReadersMissNothingThatIsBeingCopied(t *testing.T) {
	fixture.Slow(t)
	e := newEdge(t, 8, true)
	q, turns := e.s.Queue("events", 0), make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(turns)
	again := func(f func()) {
		wg.Go(func() {
			for range turns {
				f()
			}
		})
	}
	again(e.retain)
	again(func() {
		want := q.Max()
		if got, _ := readAll(t, e.s, q); int64(len(got)) < want || len(e.s.Losses()) > 0 {
			t.Errorf("%d of %d read, losses %v", len(got), want, e.s.Losses())
		}
	})
	for range 100 {
		turns <- struct{}{}
		turns <- struct{}{}
		e.outage(1)
	}
}

func TestBrokersStoreCopiesNothing(t *testing.T) {
	e := newEdge(t, 5, false)
	e.o.KeepUnread = false
	e.restart()
	e.outage(12)
	e.retain()
	if _, err := os.Stat(filepath.Join(e.o.Dir, "held")); !errors.Is(err, fs.ErrNotExist) || e.s.Queue("events", 0).Min() == 0 {
		t.Errorf("held: %v; events begin at %d", err, e.s.Queue("events", 0).Min())
	}
}
