package spool

import (
	"testing"
)

// A watch is told once of growth, and not at all when it was taken back or when there is
// something already.
func TestWatch(t *testing.T) {
	s := mustOpen(t, Options{Dir: t.TempDir(), Flush: FlushAsync, SegmentBytes: 1 << 20})
	defer s.Close()
	q := s.Queue("TopicTest", 0)
	grow := func() {
		put(t, s, q, "x")
		drain(t, s)
	}
	var told [4]int
	var watches [4]Watch
	for i := range watches {
		watches[i].Grown = func() { told[i]++ }
		if !q.Watch(0, &watches[i]) {
			t.Errorf("watch %d of an empty queue does not wait", i)
		}
	}
	for _, i := range []int{2, 0} { // in the middle of the list, and at its end
		if !q.Unwatch(&watches[i]) || q.Unwatch(&watches[i]) {
			t.Errorf("watch %d cannot be taken back once", i)
		}
	}
	grow()
	if told != [4]int{0, 1, 0, 1} || q.Unwatch(&watches[1]) {
		t.Errorf("told %v", told)
	}
	if q.Watch(0, &watches[0]) || told[0] != 0 {
		t.Error("waits for what is there")
	}
	if !q.Watch(1, &watches[1]) {
		t.Error("cannot be used again")
	}
	grow()
	if told[1] != 2 {
		t.Errorf("told %v", told)
	}
	q.Watch(2, &watches[1])
	if err := s.DeleteTopic("TopicTest"); err != nil {
		t.Fatal(err)
	}
	if told[1] != 3 || q.Watch(2, &watches[1]) {
		t.Errorf("told %v of the topic's end", told)
	}
}
