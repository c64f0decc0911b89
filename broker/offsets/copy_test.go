package offsets_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// logOf is a log of that many bytes in which no topic was deleted.
type logOf int64

func (l logOf) End() int64               { return int64(l) }
func (l logOf) Committed() int64         { return int64(l) }
func (logOf) DeletedBefore(string) int64 { return 0 }

func storeOf(log logOf) offsets.Store {
	return offsets.Store{Log: log, QueueEnd: func(string, int32) int64 { return 100 }}
}

func openCopy(t *testing.T, fsys segment.FS, dir string, log logOf) *offsets.Copy {
	t.Helper()
	c, err := offsets.NewCopy(fsys, filepath.Join(dir, "slave.json"), storeOf(log), offsets.Options{})
	if err == nil {
		err = c.Reload(filepath.Join(dir, "master.json"))
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// commitToSlave leaves a slave's file in which group g is at 7.
func commitToSlave(t *testing.T, fsys segment.FS, dir string) {
	t.Helper()
	c := openCopy(t, fsys, dir, 1000)
	commit(t, c.Table(), "t", "g", 0, 7)
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	c.Run(stopped)
}

func TestPowerCutDuringAPromotionKeepsTheSlavesCommits(t *testing.T) {
	fixture.Slow(t)
	promote := func(table *offsets.Table, fsys segment.FS, dir string) error {
		return table.MergeFile(fsys, filepath.Join(dir, "slave.json"), storeOf(1000))
	}
	for step, done := 0, false; !done; step++ {
		dir := t.TempDir()
		disk, err := faultfs.New(dir)
		if err != nil {
			t.Fatal(err)
		}
		commitToSlave(t, disk, dir)
		table := open(t, disk, filepath.Join(dir, "master.json"))
		begun := disk.Ops()
		disk.SetHook(func(faultfs.Op) *faultfs.Fault {
			if disk.Ops()-begun > step {
				return &faultfs.Fault{Err: errors.New("power cut")}
			}
			return nil
		})
		done = promote(table, disk, dir) == nil
		for seed := range uint64(3) {
			left := filepath.Join(t.TempDir(), "left")
			if err := disk.Crash(rand.New(rand.NewPCG(seed, 1)), left); err != nil {
				t.Fatal(err)
			}
			next := open(t, segment.OS(), filepath.Join(left, "master.json"))
			err := promote(next, segment.OS(), left)
			if got, _ := next.Query("t", "g", 0); err != nil || got != 7 {
				t.Fatalf("cut at step %d, seed %d: offset %d, %v", step, seed, got, err)
			}
		}
	}
}

func TestTruncatedLogDropsTheSlavesCommits(t *testing.T) {
	dir := t.TempDir()
	commitToSlave(t, segment.OS(), dir)
	for log, kept := range map[logOf]bool{1000: true, 999: false} {
		if commits := openCopy(t, segment.OS(), dir, log).Commits(); (commits != nil) != kept {
			t.Errorf("log of %d bytes: commits %s", log, commits)
		}
	}
}

func TestManyCommitsAreHandedOverInParts(t *testing.T) {
	const queues = 4000
	dir := t.TempDir()
	slave, path := openCopy(t, segment.OS(), dir, 1000), filepath.Join(dir, "master.json")
	master := open(t, segment.OS(), path)
	for queue := range int32(queues) {
		commit(t, slave.Table(), "t", "g", queue, 5)
	}
	parts := 0
	for commits := slave.Commits(); commits != nil; commits = slave.Commits() {
		if parts++; len(commits) > offsets.MaxCommitsBytes || parts > 10 {
			t.Fatalf("part %d has %d bytes", parts, len(commits))
		}
		if err := errors.Join(master.Merge(commits, storeOf(1000)), master.Save(), slave.Reload(path)); err != nil {
			t.Fatal(err)
		}
	}
	if got := len(master.Queues("t", "g")); got != queues || parts < 2 {
		t.Errorf("%d of %d offsets arrived in %d parts", got, queues, parts)
	}
}
