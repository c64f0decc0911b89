package mirror

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

func noLog() int64 { return 0 }

func TestRoundTrips(t *testing.T) {
	s := newMaster(t, nil)
	sl := attachEmpty(t, s)
	trips := 0
	s.Gate(noLog, func(seq uint64) error {
		trips++
		sl.drain() // would deadlock if the mirror's lock were held
		if sl.sequence < seq {
			t.Errorf("the feed ends at %d, before the awaited change %d", sl.sequence, seq)
		}
		return nil
	})
	edge, cursors := stateFile(s, "edge.json"), stateFile(s, "cursors.json")
	journal, moves := createFile(t, s, "config/topics.json.journal"), createFile(t, s, "cursors.at")
	for _, step := range []struct {
		name string
		do   func() error
		want int
	}{
		{"first save", func() error { return edge.Save([]byte("1")) }, 1},
		{"second save", func() error { return edge.Save([]byte("2")) }, 1},
		{"save by a new owner", func() error { return stateFile(s, "edge.json").Save([]byte("3")) }, 1},
		{"unchanged directory", func() error { return s.SyncDir(s.store.dir) }, 0},
		{"journal", journal.Sync, 1},
		{"cursor list", func() error { return cursors.Save([]byte("1")) }, 0},
		{"cursor moves", moves.Sync, 0},
		{"local file", func() error { return stateFile(s, "losses.json").Save([]byte("1")) }, 0},
		{"barrier", s.Barrier, 1},
		{"view without waits", func() error { return segment.NewStateFile(s.NoWait(), s.store.path("streams.json")).Save(nil) }, 0},
		{"directory that another caller has synced", func() error { return s.SyncDir(s.store.dir) }, 1},
	} {
		trips = 0
		if err := step.do(); err != nil || trips != step.want {
			t.Errorf("%s: %d round trips, %v; want %d", step.name, trips, err, step.want)
		}
	}
	sl.wantCopy()
}

func TestUnconfirmedSyncFailsUntilItIsConfirmed(t *testing.T) {
	s := newMaster(t, nil)
	deposed := errors.New("deposed")
	result := deposed
	s.Gate(noLog, func(uint64) error { return result })
	for name, err := range map[string]error{
		"save":          stateFile(s, "edge.json").Save([]byte("1")),
		"repeated sync": s.SyncDir(s.store.dir),
		"file":          createFile(t, s, "config/timercheck").Sync(),
		"barrier":       s.Barrier(),
	} {
		if !errors.Is(err, deposed) {
			t.Errorf("%s returned %v", name, err)
		}
	}
	result = nil
	must(t, s.SyncDir(s.store.dir))
}

func TestChunksNameTheLogThatPrecedesThem(t *testing.T) {
	s := newMaster(t, nil)
	end := int64(100)
	s.Gate(func() int64 { return end }, func(uint64) error { return nil })
	notified := 0
	feed := s.Attach(func() { notified++ })
	defer feed.Close()
	wantChunk := func(logEnd int64) {
		t.Helper()
		if c, ok, err := feed.Next(); !ok || err != nil || c.LogEnd != logEnd || c.Sequence != s.Sequence() {
			t.Fatalf("got log end %d, sequence %d, %v, %v; want %d, %d", c.LogEnd, c.Sequence, ok, err, logEnd, s.Sequence())
		}
	}
	end = 200
	wantChunk(200)
	end, notified = 300, 0
	must(t, s.Barrier())
	end = 400
	wantChunk(300)
	if notified != 1 {
		t.Errorf("%d notifications for one change", notified)
	}
}

func TestUsersStayPrivate(t *testing.T) {
	s := newMaster(t, nil)
	users := segment.NewStateFile(segment.Private(s), s.store.path("config/access.json"))
	must(t, users.Save([]byte("secret")))
	sl := attach(t, s, segment.OS(), newDir(t, files{"config/access.json": "secret"}))
	sl.drain()
	must(t, users.Save([]byte("second")))
	must(t, users.Save([]byte("third")))
	sl.wantCopy()
	for _, dir := range []string{s.store.dir, sl.dir} {
		for name := range stateOf(t, dir) {
			info, err := os.Stat(filepath.Join(dir, name))
			must(t, err)
			if info.Mode().Perm() != 0o600 {
				t.Errorf("%s in %s has mode %v", name, dir, info.Mode())
			}
		}
	}
}

func TestOtherFilesAreNotWrapped(t *testing.T) {
	s := newMaster(t, nil)
	for _, name := range []string{s.store.path("checkpoint"), filepath.Join(t.TempDir(), "edge.json")} {
		f, err := s.Create(name)
		must(t, err)
		if _, plain := f.(noSyncFile); !plain || s.Sequence() != 1 {
			t.Errorf("%s is a %T, and the sequence is %d", name, f, s.Sequence())
		}
		must(t, f.Close())
	}
}

func TestFilesThatLeaveTheirClass(t *testing.T) {
	s := newMaster(t, files{"dead-letters/letter.tmp": "zeros", "lanes/upstreams.json": "{}", "edge.json": "{}"})
	sl := attachEmpty(t, s)
	reserve := s.store.path("dead-letters/reserve")
	must(t, s.Rename(s.store.path("dead-letters/letter.tmp"), reserve))
	must(t, s.RemoveAll(s.store.path("lanes")))
	if err := s.Rename(reserve, s.store.path("streams.json")); err == nil {
		t.Error("a local file became a replicated one, which the slave lacks")
	}
	sl.drain()
	wantFiles(t, "the slave", allFiles(t, sl.dir), files{"edge.json": "{}"})
}

func TestPartialWriteIsMirrored(t *testing.T) {
	dir := t.TempDir()
	fsys := newFaultFS(t, dir)
	s := NewSource(fsys, dir)
	sl := attachEmpty(t, s)
	f := createFile(t, s, "edge.json.journal")
	fsys.SetHook(func(faultfs.Op) *faultfs.Fault { return &faultfs.Fault{Err: syscall.ENOSPC, Written: 3} })
	if _, err := f.WriteAt([]byte("abcdef"), 0); !segment.NoSpace(err) {
		t.Fatal(err)
	}
	sl.wantCopy()
}

func TestChangesAreReportedOnceComplete(t *testing.T) {
	s := newMaster(t, files{"config/topics.json": "0"})
	sl := attach(t, s, fastFS(), newDir(t, files{"edge.json": "old"}))
	want := func(names ...string) {
		t.Helper()
		sl.drain()
		if slices.Sort(sl.reported); !slices.Equal(sl.reported, names) {
			t.Fatalf("reported %q, want %q", sl.reported, names)
		}
		sl.reported = nil
	}
	want("config/topics.json", "edge.json")
	next := createFile(t, s, "config/topics.json.tmp")
	writeAt(t, next, []byte("1"), 0)
	must(t, next.Sync())
	must(t, s.Rename(s.store.path("config/topics.json.tmp"), s.store.path("config/topics.json")))
	want()
	must(t, s.SyncDir(s.store.path("config")))
	want("config/topics.json")
	journal := createFile(t, s, "config/topics.json.journal")
	writeAt(t, journal, []byte("2"), 0)
	want()
	must(t, journal.Sync())
	want("config/topics.json.journal")
	must(t, s.Remove(s.store.path("config/topics.json.journal")))
	want("config/topics.json.journal")
}

func TestDirectorySyncIsAChangeUnlessItCoversOnlyTheClock(t *testing.T) {
	dir := t.TempDir()
	s := NewSource(fastFS(), dir)
	for _, names := range [][]string{{"edge.json", "residence.json"}, {"residence.json.tmp"}} {
		for _, name := range names {
			f, err := s.Create(filepath.Join(dir, name))
			must(t, err)
			must(t, f.Close())
		}
		must(t, s.SyncDir(dir))
		if got, want := s.LastChange() == s.Sequence(), names[0] == "edge.json"; got != want {
			t.Errorf("the sync of %v is a change: %t, want %t", names, got, want)
		}
	}
}
