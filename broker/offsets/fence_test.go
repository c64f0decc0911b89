package offsets_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/spool/segment"
)

// A lossyFS fails the syncs of directories while it is cut off, as a master's does without its slaves.
type lossyFS struct {
	segment.FS
	cutOff atomic.Bool
}

func (f *lossyFS) SyncDir(string) error {
	if f.cutOff.Load() {
		return errors.New("no slave")
	}
	return nil
}

// A replica is a directory with a master's table and a slave's file. Its methods concern queue 0 of t for g.
type replica struct {
	t   *testing.T
	fs  *lossyFS
	dir string
}

func newReplica(t *testing.T) replica { return replica{t, &lossyFS{FS: segment.OS()}, t.TempDir()} }

func (r replica) must(errs ...error) {
	r.t.Helper()
	if err := errors.Join(errs...); err != nil {
		r.t.Fatal(err)
	}
}

func (r replica) tablePath() string { return filepath.Join(r.dir, "master.json") }
func (r replica) slavePath() string { return filepath.Join(r.dir, "slave.json") }

func (r replica) lead(term int64) *offsets.Table {
	r.t.Helper()
	table, err := offsets.Open(r.fs, r.tablePath(), offsets.Options{Replicated: true, Term: term})
	r.must(err)
	r.must(table.MergeFile(r.fs, r.slavePath(), storeOf(1000)))
	return table
}

func (r replica) follow() *offsets.Copy { return openCopy(r.t, r.fs, r.dir, 1000) }

func (r replica) copyFrom(master replica) {
	r.t.Helper()
	data, err := os.ReadFile(master.tablePath())
	r.must(err, os.WriteFile(r.tablePath(), data, 0o600))
}

func (r replica) want(table *offsets.Table, want int64) {
	r.t.Helper()
	got, ok := table.Query("t", "g", 0)
	if !ok {
		got = -1
	}
	if got != want {
		r.t.Errorf("the offset is %d, want %d", got, want)
	}
}

func readFrom(table *offsets.Table, offset int64) error {
	table.Redirect("t", "g", 0, offset)
	return table.Commit(offsets.Committer{}, "t", "g", 0, offset+1)
}

func TestOlderCommitOfASlaveUndoesNothing(t *testing.T) {
	reset := func(m *offsets.Table) error { return errors.Join(m.Reset("t", "g", 0, 20), readFrom(m, 20)) }
	for name, change := range map[string]func(*offsets.Table) error{
		"reset":            reset,
		"reset by members": func(m *offsets.Table) error { m.Fence("t", "g", 0); return readFrom(m, 20) },
		"lower commit":     func(m *offsets.Table) error { return errors.Join(readFrom(m, 99), readFrom(m, 20)) },
		"deleted group":    func(m *offsets.Table) error { return errors.Join(m.RemoveGroup("g"), readFrom(m, 20)) },
		"deleted topic":    func(m *offsets.Table) error { return errors.Join(m.RemoveTopic("t"), readFrom(m, 20)) },
		"forgotten reset": func(m *offsets.Table) error {
			err := reset(m)
			for queue := range int32(5000) {
				m.Fence("other", "g", queue)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newReplica(t), newReplica(t)
			master := a.lead(1)
			a.must(master.Commit(offsets.Committer{}, "t", "g", 0, 10), master.Save())
			b.copyFrom(a)
			slave := b.follow()
			a.must(slave.Table().Commit(offsets.Committer{}, "t", "g", 0, 90), change(master), master.Save())
			master = a.lead(2)
			a.must(master.Merge(slave.Commits(), storeOf(1000)))
			a.want(master, 21)

			b.copyFrom(a)
			if b.must(slave.Reload(b.tablePath())); slave.Commits() != nil {
				t.Errorf("the slave keeps %s", slave.Commits())
			}
			a.must(slave.Table().Commit(offsets.Committer{}, "t", "g", 0, 30))
			a.must(master.Merge(slave.Commits(), storeOf(1000)))
			a.want(master, 30)
		})
	}
}

func TestCommitToASlaveEndsAPendingReset(t *testing.T) {
	a, b := newReplica(t), newReplica(t)
	master := a.lead(1)
	a.must(master.Reset("t", "g", 0, 20), master.Save())
	b.copyFrom(a)
	slave := b.follow()
	if b.must(slave.Table().Commit(offsets.Committer{}, "t", "g", 0, 90)); slave.Commits() != nil {
		t.Errorf("the slave accepts %s before a member has read from the reset offset", slave.Commits())
	}
	b.must(readFrom(slave.Table(), 20), slave.Reload(b.tablePath()))
	a.must(master.Merge(slave.Commits(), storeOf(1000)))
	if a.want(master, 21); master.ResetWaits("t", "g", 0) {
		t.Error("the reset is still pending")
	}
}

func TestResetOfALaterTermOutdatesOneThatWasLost(t *testing.T) {
	a, b, c := newReplica(t), newReplica(t), newReplica(t)
	master := a.lead(1)
	a.must(master.Commit(offsets.Committer{}, "t", "g", 0, 10), master.Save())
	b.copyFrom(a)
	a.must(master.Reset("t", "g", 0, 4), master.Reset("t", "g", 0, 5), readFrom(master, 5), master.Save())
	c.copyFrom(a)
	slave, master := c.follow(), b.lead(2)
	b.must(slave.Table().Commit(offsets.Committer{}, "t", "g", 0, 90), master.Reset("t", "g", 0, 20), readFrom(master, 20))
	b.must(master.Merge(slave.Commits(), storeOf(1000)))
	b.want(master, 21)
}

func TestFormerMasterHandsOverWhatItCouldNotReplicate(t *testing.T) {
	for _, c := range []struct{ commit, successor, want int64 }{{70, 10, 70}, {70, 80, 80}, {70, 5, 5}, {5, 10, 5}, {5, 11, 11}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			a, b := newReplica(t), newReplica(t)
			master := a.lead(1)
			a.must(master.Commit(offsets.Committer{}, "t", "g", 0, 10), master.Commit(offsets.Committer{}, "t", "popping", 0, 10), master.Save())
			b.copyFrom(a)
			a.fs.cutOff.Store(true)
			master.Advance("t", "popping", 0, 10, 50)
			if a.must(master.Commit(offsets.Committer{}, "t", "g", 0, c.commit)); master.Save() == nil {
				t.Fatal("saved without a slave")
			}
			a.fs.cutOff.Store(false)
			a.must(master.KeepUnsaved(a.fs, a.slavePath(), storeOf(1000)))

			slave, master := a.follow(), b.lead(2)
			b.must(master.Commit(offsets.Committer{}, "t", "g", 0, c.successor))
			b.must(master.Merge(slave.Commits(), storeOf(1000)), master.Save())
			b.want(master, c.want)
			if popped, _ := master.Query("t", "popping", 0); popped != 10 {
				t.Errorf("a group that pops is at %d without its messages in flight", popped)
			}
			a.copyFrom(b)
			if a.must(slave.Reload(a.tablePath())); slave.Commits() != nil {
				t.Errorf("the slave keeps %s", slave.Commits())
			}
		})
	}
}
