package offsets

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestDurableFollowsTheSaves(t *testing.T) {
	duringSave := func() error { return nil }
	table, err := Open(segment.OS(), filepath.Join(t.TempDir(), "offsets.json"), Options{First: func() error { return duringSave() }})
	fixture.Must(t, err)
	want := func(when string, offset int64) {
		t.Helper()
		at, _ := table.Query("t", "g", 0)
		if got := table.Durable("t", "g", 0, at); got != offset {
			t.Errorf("%s: the durable offset is %d, want %d", when, got, offset)
		}
	}
	fixture.Must(t, table.Commit(Committer{}, "t", "g", 0, 5))
	want("before the first save", 0)
	fixture.Must(t, table.Save())
	want("after a save", 5)

	fixture.Must(t, table.Commit(Committer{}, "t", "g", 0, 7))
	duringSave = func() error {
		want("during a save", 5)
		return table.Commit(Committer{}, "t", "g", 0, 9)
	}
	fixture.Must(t, table.Save())
	want("after a save that a commit has overtaken", 7)

	duringSave = func() error { return syscall.ENOSPC }
	if table.Save() == nil {
		t.Fatal("the save has not failed")
	}
	want("while saves fail", 9)
}
