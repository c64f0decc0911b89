package spool

import (
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestRewoundAndRenamedCursorsAreDurableOnReturn(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s, disk, _ := faulty(t, nil)
		q := s.Queue("t", 0)
		for range 10 {
			put(t, s, q, "x")
		}
		cursors := map[string]*Cursor{}
		for _, name := range []string{"back", "ahead", "old", "replaced"} {
			c, err := s.Cursor(name, q, 0)
			if err != nil {
				t.Fatal(err)
			}
			c.Advance(int64(len(name)))
			cursors[name] = c
		}
		if err := s.RewindCursors(map[*Cursor]int64{cursors["back"]: -5, cursors["ahead"]: 9}); err != nil {
			t.Fatal(err)
		}
		if err := s.RenameCursors(map[string]string{"old": "replaced", "missing": "other"}, q); err != nil {
			t.Fatal(err)
		}
		image := t.TempDir() + "/cut"
		if err := disk.Crash(newRand(1), image); err != nil {
			t.Fatal(err)
		}
		after := mustOpen(t, testOptions(t, image))
		start(t, after)
		want := map[string]int64{"back": 0, "ahead": 5, "replaced": 3}
		got := after.Cursors()
		for _, c := range got {
			if offset, ok := want[c.Name]; !ok || c.Offset != offset || len(got) != len(want) {
				t.Fatalf("cursors %+v, want %v", got, want)
			}
		}
		if len(got) == 0 {
			t.Error("no cursors")
		}
	})
}
