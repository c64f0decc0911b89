package spool

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/testfs"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// Messages of a topic that was deleted and made again are not taken for read, wherever
// in the deletion the power goes, and however soon it goes again.
func TestNewLifeIsUnread(t *testing.T) {
	fixture.Slow(t)
	o := testOptions(t, t.TempDir())
	ffs, err := faultfs.New(o.Dir)
	if err != nil {
		t.Fatal(err)
	}
	o.FS = ffs
	s := mustOpen(t, o)
	q := s.Queue("TopicTest", 0)
	for i := range 10 {
		put(t, s, q, fmt.Sprint(i))
	}
	runOnce(t, s)
	if _, err := s.Cursor("lane", q, 10); err != nil {
		t.Fatal(err)
	}
	if err := s.queues.Cursors().Save(); err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(1, 2))
	cuts, empty := 0, 0
	ffs.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Read {
			return nil
		}
		cuts++
		left := o
		left.FS, left.Dir = testfs.New(), filepath.Join(t.TempDir(), "cut")
		if err := ffs.Crash(rng, left.Dir); err != nil {
			t.Error(err)
			return nil
		}
		defer os.RemoveAll(left.Dir)
		s := mustOpen(t, left)
		q := s.Queue("TopicTest", 0)
		deleted := q.Max() == 0
		for i := range 20 {
			put(t, s, q, fmt.Sprint("new ", i))
		}
		s.Close()
		if !deleted {
			return nil
		}
		empty++
		s = mustOpen(t, left)
		defer s.Close()
		for _, c := range s.Cursors() {
			if c.Offset != 0 {
				t.Errorf("cut before %s of %s: cursor at %d of a topic of which nothing was read", op.Kind, filepath.Base(op.Name), c.Offset)
			}
		}
		return nil
	})
	if err := s.DeleteTopic("TopicTest"); err != nil {
		t.Fatal(err)
	}
	ffs.SetHook(nil)
	shutDown(t, s, true)
	if empty == 0 || empty == cuts {
		t.Errorf("%d of %d cuts left a deleted topic", empty, cuts)
	}
}

// The same where producers made the topic again before the power went: the positions on
// disk are those of before the deletion.
func TestPositionOfDeletedMessages(t *testing.T) {
	o := testOptions(t, t.TempDir())
	s := mustOpen(t, o)
	q := s.Queue("TopicTest", 0)
	for i := range 10 {
		put(t, s, q, fmt.Sprint(i))
	}
	if _, err := s.Cursor("lane", q, 5); err != nil {
		t.Fatal(err)
	}
	if err := s.queues.Cursors().Save(); err != nil {
		t.Fatal(err)
	}
	list := filepath.Join(o.Dir, "cursors.json")
	before, err := os.ReadFile(list)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteTopic("TopicTest"); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		put(t, s, q, fmt.Sprint("new ", i))
	}
	s.Close()
	if err := os.WriteFile(list, before, 0o644); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		s = mustOpen(t, o)
		if cs := s.Cursors(); len(cs) != 1 || cs[0].Offset != 0 {
			t.Errorf("%+v, want one at 0", cs)
		}
		s.Close()
	}
}
