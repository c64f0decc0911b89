package offsets_test

import (
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/broker/offsets"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/segment"
)

func reset(t *testing.T, table *offsets.Table, topic, group string, queue int32, offset int64) {
	t.Helper()
	if err := table.Reset(topic, group, queue, offset); err != nil {
		t.Fatal(err)
	}
}

func want(t *testing.T, table *offsets.Table, offset int64, waits bool) {
	t.Helper()
	if got, _ := table.Query("t", "g", 0); got != offset || table.ResetWaits("t", "g", 0) != waits {
		t.Errorf("offset %d, waits %v; want %d, %v", got, table.ResetWaits("t", "g", 0), offset, waits)
	}
}

// TestReset: a reset offset stands until a member reads from it, however often others are
// told; commits of before do not count, those after do.
func TestReset(t *testing.T) {
	table, _ := fresh(t)
	commit(t, table, "t", "g", 0, 9)
	if _, ok := table.Redirect("t", "g", 0, 0); ok {
		t.Error("nobody has reset anything")
	}
	reset(t, table, "t", "g", 0, 9) // the same offset waits, too
	want(t, table, 9, true)
	reset(t, table, "t", "g", 0, 3)
	commit(t, table, "t", "g", 0, 10)
	commit(t, table, "t", "g", 1, 10)
	want(t, table, 3, true)
	for range 2 {
		if got, ok := table.Redirect("t", "g", 0, 10); !ok || got != 3 {
			t.Errorf("sent to %d %v, want 3", got, ok)
		}
	}
	want(t, table, 3, true)
	for _, from := range []int64{3, 10} {
		if _, ok := table.Redirect("t", "g", 0, from); ok {
			t.Error("sent elsewhere though the group is there")
		}
	}
	want(t, table, 3, false)
	commit(t, table, "t", "g", 0, 4)
	want(t, table, 4, false)
	if err := table.Reset("t", "g", 0, -1); err == nil {
		t.Error("a negative offset is taken")
	}
}

// TestResetsAreSaved: what waits does so after a restart, and what was taken does not,
// whether the table is written whole or its changes are lines in a journal.
func TestResetsAreSaved(t *testing.T) {
	fixture.Slow(t)
	for _, rows := range []int{0, 12_000} {
		t.Run(fmt.Sprint(rows), func(t *testing.T) {
			table, path := fresh(t)
			for i := range rows {
				commit(t, table, fmt.Sprint("some-topic-", i), "g", 0, 1)
			}
			again := func() *offsets.Table {
				t.Helper()
				if err := table.Save(); err != nil {
					t.Fatal(err)
				}
				return open(t, segment.OS(), path)
			}
			again() // from here on changes of a large table are lines
			commit(t, table, "t", "g", 0, 9)
			reset(t, table, "t", "g", 0, 3)
			want(t, again(), 3, true)
			table.Redirect("t", "g", 0, 3)
			want(t, again(), 3, false)
			reset(t, table, "t", "g", 0, 5)
			want(t, again(), 5, true)
			if err := table.RemoveTopic("t"); err != nil {
				t.Fatal(err)
			}
			if left := again(); left.ResetWaits("t", "g", 0) || table.ResetWaits("t", "g", 0) {
				t.Error("a reset outlives its topic")
			}
		})
	}
}
