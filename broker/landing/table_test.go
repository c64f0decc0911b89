package landing

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

var mine = IDOf([]byte("me"), "edge", "source")

// A store is a table on a spool that does not run: closing it is a crash.
type store struct {
	*Table
	t *testing.T
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, fsys segment.FS, dir string, flush spool.FlushMode) store {
	t.Helper()
	sp, err := spool.Open(spool.Options{Dir: dir, FS: fsys, SegmentBytes: 64 << 10, QueueFileEntries: 100, Flush: flush})
	must(t, err)
	t.Cleanup(func() { _ = sp.Close() })
	table, err := Open(Options{Spool: sp, FS: fsys, Path: filepath.Join(dir, "landing.json"), MaxCursors: 16, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	return store{table, t}
}

func fresh(t *testing.T) store { return open(t, segment.OS(), t.TempDir(), spool.FlushSync) }

func (s store) restart() store {
	_ = s.o.Spool.Close()
	return open(s.t, segment.OS(), filepath.Dir(s.o.Path), spool.FlushSync)
}

func (s store) claim(id ID) protocol.OpenLandingResponse {
	c, err := s.Claim(s.t.Context(), id)
	must(s.t, err)
	return c
}

// batch has the sequence numbers [from, to), marked by some table.
func (s store) batch(by *Table, from, to int64) (b *spool.Batch, last Mark) {
	b = new(spool.Batch)
	for i := from; i < to; i++ {
		last = Mark{Cursor: mine, Sequence: i, Fingerprint: -i}
		_, err := b.Add(s.o.Spool.Queue("t", 0), &message.Message{Body: make([]byte, 1500), Properties: by.AppendMark(nil, last, i)})
		must(s.t, err)
	}
	must(s.t, b.Join())
	return b, last
}

func (s store) land(ticket, from, to int64) error {
	b, last := s.batch(s.Table, from, to)
	return s.Append(b, ticket, from, last)
}

// unbroken is how many messages the log has before the first that it lacks, and how many in all.
func (s store) unbroken() (first, all int64) {
	must(s.t, s.o.Spool.EachRecord(0, func(v *message.View) bool {
		if m, _, ok := markOf(v.Properties()); ok && m.Sequence == first {
			first++
		}
		all++
		return true
	}))
	return first, all
}

// openWithPowerCuts opens a store. At each of its syncs until stop is called, check gets two stores that a power cut could leave.
func openWithPowerCuts(t *testing.T, flush spool.FlushMode, check func(after store, at faultfs.Op)) (s store, stop func()) {
	t.Helper()
	dir, cuts := t.TempDir(), t.TempDir()
	disk, err := faultfs.New(dir)
	must(t, err)
	s = open(t, disk, dir, flush)
	rng := rand.New(rand.NewPCG(1, 2))
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind != faultfs.Sync && op.Kind != faultfs.SyncDir {
			return nil
		}
		for try := range 2 {
			cut := filepath.Join(cuts, strconv.Itoa(2*op.N+try))
			must(t, disk.Crash(rng, cut))
			check(open(t, segment.OS(), cut, flush), op)
		}
		return nil
	})
	return s, func() { disk.SetHook(nil) }
}

func TestCursorAndMessagesAgreeAfterAPowerCutAnywhere(t *testing.T) {
	fixture.Slow(t)
	for _, flush := range []spool.FlushMode{spool.FlushSync, spool.FlushAsync} {
		durable, torn := int64(0), 0
		s, stopCuts := openWithPowerCuts(t, flush, func(after store, op faultfs.Op) {
			c := after.cursors[mine]
			if first, all := after.unbroken(); c.next != first || all != first || first < durable || first > 0 && c.fingerprint != 1-first {
				t.Errorf("%v, cut at %+v: cursor %+v, %d of %d messages in a row, %d were durable", flush, op, c, first, all, durable)
			}
			torn += int(c.next % 10)
		})
		ticket := s.claim(mine).Ticket
		for from := int64(0); from < 60; from += 10 {
			must(t, s.land(ticket, from, from+10))
			if from%30 == 10 {
				must(t, s.saver.Save())
			}
			must(t, s.o.Spool.Flush(t.Context()))
			durable = from + 10
		}
		stopCuts()
		if torn == 0 {
			t.Errorf("%v: no batch was torn", flush)
		}
	}
}

func TestNothingLandsOutOfTurnOrWithAnOldTicket(t *testing.T) {
	s := fresh(t)
	old := s.claim(mine).Ticket
	must(t, s.land(old, 0, 2))
	stale := func(what string, err error) {
		if !errors.Is(err, ErrStale) {
			t.Errorf("%s: %v", what, err)
		}
	}
	stale("again", s.land(old, 0, 2))
	stale("behind one that failed", s.land(old, 4, 6))
	ticket := s.claim(mine).Ticket
	stale("late", s.land(old, 2, 4))
	s = s.restart()
	stale("from before the start", s.land(ticket, 2, 4))
	stale("without a ticket", s.land(0, 2, 4))
	if _, all := s.unbroken(); all != 2 {
		t.Errorf("%d messages are stored", all)
	}
}

func TestForgedMarksAndThoseBehindAHoleMoveNoCursor(t *testing.T) {
	s := fresh(t)
	must(t, s.land(s.claim(mine).Ticket, 0, 2))
	forged, _ := s.batch(new(Table), 2, 4)
	beyond, _ := s.batch(s.Table, 3, 5)
	copied, _ := s.batch(s.Table, 0, 1)
	must(t, errors.Join(s.o.Spool.Append(forged), s.o.Spool.Append(beyond), s.o.Spool.Append(copied)))
	if c := s.restart().claim(mine); c.Next != 2 {
		t.Errorf("cursor %+v", c)
	}
}

func TestASnapshotWithoutItsLogIsNotBelieved(t *testing.T) {
	s, dir := fresh(t), t.TempDir()
	must(t, s.land(s.claim(mine).Ticket, 0, 2))
	must(t, s.saver.Save())
	must(t, os.Rename(s.o.Path, filepath.Join(dir, "landing.json")))
	if c := open(t, segment.OS(), dir, spool.FlushSync).claim(mine); c.Next != 0 {
		t.Errorf("cursor %+v", c)
	}
}

func TestAFloodOfCursorsPushesOutOnlyItsOwn(t *testing.T) {
	s := fresh(t)
	must(t, s.land(s.claim(mine).Ticket, 0, 2))
	for i := range 200 {
		s.claim(IDOf([]byte("flood"), "edge", strconv.Itoa(i)))
	}
	if c := s.claim(mine); c.Next != 2 || len(s.cursors) > s.o.MaxCursors {
		t.Errorf("cursor %+v among %d", c, len(s.cursors))
	}
}

func TestMarksAreHeldUntilTheyAreInASnapshot(t *testing.T) {
	s := fresh(t)
	must(t, s.hold(1<<20))
	must(t, s.land(s.claim(mine).Ticket, 0, 2))
	if s.hold(1<<20) == nil {
		t.Error("the only record of a cursor may be deleted")
	}
	must(t, s.saver.Flush()) // saves only if a snapshot was asked for
	must(t, s.hold(1<<20))
}

func TestFullMasterKeepsMarksThatItCannotSave(t *testing.T) {
	for _, replicated := range []bool{false, true} {
		dir := t.TempDir()
		disk, err := faultfs.New(dir)
		must(t, err)
		s := open(t, disk, dir, spool.FlushSync)
		s.o.Replicated = replicated
		must(t, s.land(s.claim(mine).Ticket, 0, 2))
		var full atomic.Bool
		full.Store(true)
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if full.Load() && op.Kind == faultfs.Write && strings.Contains(op.Name, "landing") {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		if err := s.saver.Save(); !segment.NoSpace(err) {
			t.Fatalf("a save on the full disk returns %v", err)
		}
		if kept := s.hold(1<<20) != nil; kept != replicated {
			t.Errorf("replicated: %t; the marks are kept: %t", replicated, kept)
		}
		full.Store(false)
		must(t, s.saver.Flush())
		must(t, s.hold(1<<20))
	}
}

func FuzzMark(f *testing.F) {
	f.Add(new(Table).AppendMark(nil, Mark{Cursor: mine, Sequence: 12, Fingerprint: -3}, 0))
	f.Fuzz(func(t *testing.T, props []byte) {
		if m, _, ok := markOf(props); ok {
			if again, _, _ := markOf(new(Table).AppendMark(nil, m, 0)); again != m {
				t.Errorf("%+v is read as %+v", m, again)
			}
		}
	})
}
