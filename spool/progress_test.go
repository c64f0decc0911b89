package spool

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/progress"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// A progressStore is a spool that does not run, and so saves its cursors only when it is told to.
type progressStore struct {
	*Spool
	t       *testing.T
	options Options
}

func openProgressStore(t *testing.T, o Options) *progressStore {
	s := &progressStore{mustOpen(t, o), t, o}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func (s *progressStore) fill(prefix string, count int) {
	for n := range count {
		put(s.t, s.Spool, s.Queue("t", 0), fmt.Sprint(prefix, n))
	}
	runOnce(s.t, s.Spool)
}

func (s *progressStore) reader(name string) *Cursor {
	c, err := s.Cursor(name, s.Queue("t", 0), 0)
	fixture.Must(s.t, err)
	return c
}

func (s *progressStore) pass(to int64) {
	s.reader("up").Advance(to)
	s.RecordProgress(s.reader("up"))
}

func (s *progressStore) killAndExpect(offset int64) {
	s.t.Helper()
	shutDown(s.t, s.Spool, false)
	s.Spool = mustOpen(s.t, s.options)
	got := s.reader("up").Offset()
	if got != offset {
		s.t.Fatalf("the cursor is at %d, want %d", got, offset)
	}
}

func TestProgressSurvivesKills(t *testing.T) {
	s := openProgressStore(t, testOptions(t, t.TempDir()))
	s.fill("m", 9)
	s.pass(2) // before any save
	s.killAndExpect(2)
	fixture.Must(t, s.SaveCursors())
	s.pass(4)
	s.killAndExpect(4)
	s.killAndExpect(4)
	if s.reader("up").Durable() != 2 {
		t.Error("progress counts as durable")
	}
	s.BeforeCursorSave(func() { s.pass(6) })
	fixture.Must(t, s.SaveCursors())
	s.killAndExpect(6)
}

func TestProgressUndoesNoChangeOfCursors(t *testing.T) {
	for name, change := range map[string]func(*progressStore) error{
		"rewind":  func(s *progressStore) error { return s.RewindCursors(map[*Cursor]int64{s.reader("up"): 0}) },
		"removal": func(s *progressStore) error { return s.RemoveCursors("up", s.Queue("t", 0)) },
		"rename": func(s *progressStore) error {
			return s.RenameCursors(map[string]string{"other": "up"}, s.reader("other").Queue())
		},
		"deleted topic": func(s *progressStore) error {
			defer s.fill("m", 9)
			return s.DeleteTopic("t")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := openProgressStore(t, testOptions(t, t.TempDir()))
			s.fill("m", 9)
			s.reader("up")
			fixture.Must(t, s.SaveCursors())
			s.pass(5)
			fixture.Must(t, change(s))
			s.killAndExpect(0)
		})
	}
}

func TestProgressSkipsNothingAtReusedOffsets(t *testing.T) {
	lost, s := openProgressStore(t, testOptions(t, t.TempDir())), openProgressStore(t, testOptions(t, t.TempDir()))
	lost.fill("old", 5)
	lost.pass(5)
	fixture.Must(t, os.Rename(lost.dir.Path(progress.FileName), s.dir.Path(progress.FileName)))
	s.killAndExpect(0)
	s.fill("new", 9)
	s.killAndExpect(0)
}

func TestProgressTakesOneWriteThatMayBeLost(t *testing.T) {
	o := testOptions(t, t.TempDir())
	disk, err := faultfs.New(o.Dir)
	fixture.Must(t, err)
	o.FS = disk
	s := openProgressStore(t, o)
	s.fill("m", 9)
	s.pass(2)
	fixture.Must(t, s.SaveCursors())
	var fault *faultfs.Fault
	ops := map[faultfs.Kind]int{}
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		ops[op.Kind]++
		if op.Kind == faultfs.Write {
			return fault
		}
		return nil
	})
	s.pass(5)
	if ops[faultfs.Write] != 1 || ops[faultfs.Sync] != 0 {
		t.Errorf("file operations: %v", ops)
	}
	for seed := range uint64(8) {
		dir := filepath.Join(t.TempDir(), "cut")
		fixture.Must(t, disk.Crash(newRand(seed), dir))
		at := openProgressStore(t, testOptions(t, dir)).reader("up").Offset()
		if at != 2 && at != 5 {
			t.Errorf("a power cut leaves the cursor at %d", at)
		}
	}
	fault = &faultfs.Fault{Err: syscall.ENOSPC, Written: 32}
	s.pass(7)
	disk.SetHook(nil)
	s.killAndExpect(2)
}
