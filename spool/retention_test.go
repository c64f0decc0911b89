package spool

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A shorter age takes effect while the spool runs, and Retain returns when what is over it
// is gone.
func TestRetentionChangesWhileRunning(t *testing.T) {
	fixture.Bubble(t, testRetentionChangesWhileRunning)
}

func testRetentionChangesWhileRunning(t *testing.T) {
	o := limitedOptions(t)
	o.MaxBytes = 0
	s := mustOpen(t, o)
	defer start(t, s)()
	q := s.Queue("t", 0)
	for i := range 60 {
		put(t, s, q, fmt.Sprintf("%0600d", i))
	}
	if err := q.Wait(t.Context(), 59); err != nil { // what is not dispatched stays
		t.Fatal(err)
	}
	time.Sleep(5 * time.Millisecond) // ages are whole milliseconds
	if err := s.Retain(t.Context()); err != nil || q.Min() != 0 {
		t.Fatalf("after a round with a long age: %v, the queue begins at %d", err, q.Min())
	}
	last := s.Stats().Segments
	if err := s.SetRetention(Retention{MaxAge: time.Nanosecond}); err != nil {
		t.Fatal(err)
	}
	if err := s.Retain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := s.Stats().Segments; last < 3 || n != 1 || q.Min() == 0 {
		t.Errorf("%d of %d segments left, the queue begins at %d", n, last, q.Min())
	}
	for _, r := range []Retention{{}, {MaxAge: -1}, {MaxAge: 1, MaxUsed: 101}, {MaxAge: 1, MaxUsed: -1}} {
		if err := s.SetRetention(r); err == nil {
			t.Errorf("%+v is taken", r)
		}
	}
	if r := s.Retention(); r != (Retention{MaxAge: time.Nanosecond}) {
		t.Errorf("retention %+v", r)
	}
}

// A topic that came into use before its messages went keeps them.
func TestTopicInUseIsNotDeleted(t *testing.T) {
	s := mustOpen(t, testOptions(t, t.TempDir()))
	defer start(t, s)()
	q := s.Queue("t", 0)
	put(t, s, q, "a")
	if err := q.Wait(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteUnusedTopic("t", func() bool { return true }); !errors.Is(err, ErrInUse) {
		t.Errorf("error %v", err)
	}
	if got := bodies(t, s, q); len(got) != 1 {
		t.Errorf("messages %q", got)
	}
	if err := s.DeleteUnusedTopic("t", func() bool { return false }); err != nil || q.Max() != 0 {
		t.Errorf("%v, the queue ends at %d", err, q.Max())
	}
}
