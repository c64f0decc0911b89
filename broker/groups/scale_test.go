package groups_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// createGroups creates n groups one after another. It calls before ahead of each call of the file system, with the
// number of groups that are acknowledged.
func createGroups(t *testing.T, n int, before func(disk *faultfs.FS, op faultfs.Op, acknowledged int)) {
	root := t.TempDir()
	disk, err := faultfs.New(root)
	if err != nil {
		t.Fatal(err)
	}
	table, err := groups.Open(disk, filepath.Join(root, "subscriptionGroup.json"), groups.Options{AutoCreate: true})
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			before(disk, op, i)
			return nil
		})
		if _, err := table.Ensure(fmt.Sprint("g", i)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestBytesWrittenAreProportionalToGroups(t *testing.T) {
	fixture.Slow(t)
	written := func(n int) (bytes int) {
		createGroups(t, n, func(_ *faultfs.FS, op faultfs.Op, _ int) {
			if op.Kind == faultfs.Write {
				bytes += op.Len
			}
		})
		return bytes
	}
	if few, many := written(60), written(600); many > 12*few {
		t.Errorf("60 groups write %d bytes, and 600 write %d", few, many)
	}
}

func TestPowerCutKeepsGroupsWhileTheJournalBegins(t *testing.T) {
	fixture.Slow(t)
	rng := rand.New(rand.NewPCG(1, 2))
	journaled := false
	createGroups(t, 45, func(disk *faultfs.FS, op faultfs.Op, acknowledged int) {
		journaled = journaled || filepath.Ext(op.Name) == ".journal"
		survivor := filepath.Join(t.TempDir(), "survivor")
		if err := disk.Crash(rng, survivor); err != nil {
			t.Fatal(err)
		}
		table := open(t, filepath.Join(survivor, "subscriptionGroup.json"), groups.Options{})
		if found := table.Len() - table.SystemLen(); found != acknowledged && found != acknowledged+1 {
			t.Fatalf("a cut before %+v leaves %d of %d groups", op, found, acknowledged)
		}
	})
	if !journaled {
		t.Error("the table has no journal")
	}
}
