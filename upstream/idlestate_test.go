package upstream

import (
	"runtime"
	"testing"
	"time"
)

func TestCollectedStateIsRebuiltWithAllItsValues(t *testing.T) {
	for _, upstreamTopic := range []string{"", "t", "renamed"} {
		l, source := memoryLedger(nil), Source{Topic: "t", Queue: 300, Track: 1, For: "other"}
		held := l.state(Source{Topic: "t", Queue: 300}, 0)
		var want stateValues
		l.state(source, 0)
		l.withState(source, func(s *deliveryState) {
			for i, field := range s.ownNumbers() {
				*field = int64(i-3) << (3 * i)
			}
			s.Target.Topic, s.Target.QueueID, s.savedHash = upstreamTopic, 7, 1<<63+5
			s.Site.Cursor, s.Stream, s.since, s.halted, s.conn = "cursor", "position", time.Now(), true, new(brokerConn)
			s.Offsets, s.Sent = "offsets", s.Acked+1
			want = s.stateValues
		})
		runtime.GC()
		if l.recordLocked(source).live.Value() != nil {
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
