package forward

import (
	"runtime"
	"testing"
	"weak"
)

func TestCollectedStateIsRebuiltWithAllItsValues(t *testing.T) {
	for _, upstreamTopic := range []string{"", "t", "renamed"} {
		l, source := memoryLedger(nil), Source{Topic: "t", Queue: 300, Track: 1, For: "other"}
		held := l.State(Source{Topic: "t", Queue: 300}, 0)
		var want stateValues
		l.State(source, 0)
		l.WithState(source, func(s *State) {
			for i, field := range s.ownNumbers() {
				*field = int64(i-3) << (3 * i)
			}
			s.Target.Topic, s.Target.QueueID, s.savedHash = upstreamTopic, 7, -5
			s.Site.Cursor, s.Stream, s.since, s.halted, s.memory = "cursor", "position", Stamp{1, 2, 3}, true, new(memory)
			s.Offsets, s.Sent = "offsets", s.Acked+1
			want = s.stateValues
		})
		runtime.GC()
		if l.section.find(source).live.Value() != nil {
			t.Error("an unused state stays in memory")
		}
		if got := l.lookup(source).stateValues; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if l.lookup(held.Source) != held {
			t.Error("a state in use was replaced")
		}
	}
}

// Only the collector tells this test that the first state has gone, which to the race detector orders nothing.
func TestLockOfARebuiltStateFollowsThatOfTheCollectedOne(t *testing.T) {
	l, source := memoryLedger(nil), Source{Topic: "t"}
	guarded := 0 // like what a driver keeps for the source
	first := l.State(source, 0)
	collected := weak.Make(first)
	go func(s *State) {
		s.lock()
		defer s.unlock()
		guarded++
	}(first)
	for collected.Value() != nil {
		runtime.GC()
	}
	l.WithState(source, func(*State) { guarded++ })
	if guarded != 2 {
		t.Errorf("%d of 2 changes under the lock have remained", guarded)
	}
}
