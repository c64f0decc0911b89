package spool

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// A topic with an age limit of its own: its old messages are not read any more,
// those of others are, and a cursor that holds holds them.
func TestTopicMaxAge(t *testing.T) { fixture.Bubble(t, testTopicMaxAge) }

func testTopicMaxAge(t *testing.T) {
	for _, keep := range []bool{false, true} {
		o := testOptions(t, t.TempDir())
		o.KeepUnread = keep
		o.TopicMaxAge = func(topic string) (time.Duration, bool) { return time.Hour, topic == "short" }
		s := mustOpen(t, o)
		short, long := s.Queue("short", 0), s.Queue("long", 0)
		c, err := s.Cursor("c", short, 0)
		must(t, err)
		for i := range int64(10) {
			put(t, s, short, "m")
			put(t, s, long, "m")
			c.Advance(min(i+1, 3))
			must(t, s.queues.DispatchAll())
			must(t, s.queues.Cursors().Save())
			s.retention.NoteEnd()
			time.Sleep(time.Hour - time.Millisecond)
		}
		woken := false
		short.Watch(short.Max(), &Watch{Grown: func() { woken = true }})
		s.retention.Pass(t.Context())
		if !woken {
			t.Error("a waiting reader has not learned of the new minimum")
		}
		want := int64(9)
		if keep {
			want = 3
		}
		if short.Min() != want || long.Min() != 0 {
			t.Errorf("keep %v: minimums %d and %d, want %d and 0", keep, short.Min(), long.Min(), want)
		}
		var r Records
		if res := s.Read(short, 0, Limit{Messages: 1}, nil, &r); res.Status != OffsetTooSmall || res.Next != want {
			t.Errorf("read at 0: %+v", res)
		}
		r.Release()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
