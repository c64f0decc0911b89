package streams

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

func TestFullStreamRefusesAndDropsNothing(t *testing.T) {
	fixture.Slow(t)
	for limit, p := range map[string]Policy{"max_messages": {MaxMessages: 5}, "max_bytes": {MaxBytes: 6500}, "max_age": {MaxAge: 5 * time.Second}} {
		t.Run(limit, func(t *testing.T) {
			bubble(t, with(p), func(t *testing.T, s *site) {
				s.put("t", 3, 1000)
				s.put("t-2", 2, 1000)
				pass(7 * time.Second)
				s = s.restart()
				s.refused("t", 1, 1000, protocol.ServiceNotAvailable, limit)
				s.put("other", 9, 1000)
				if got := s.stream("s"); !got.Full || got.Rejected != 1 || got.Messages != 5 {
					t.Errorf("status %+v", got)
				}
				s.forward("core", "t", 3)
				s.forward("core", "t-2", 2)
				s.put("t", 4, 1000)
				s.wantGaps()
			})
		})
	}
}

func TestOnlyUnforwardedMessagesFillAStream(t *testing.T) {
	u := setup{Settings: Settings{Policies: []Policy{{Name: DefaultStream, MaxMessages: 4}}}, readers: []string{"a", "b"}}
	bubble(t, u, func(t *testing.T, s *site) {
		s.refused("t", 5, 1, protocol.MessageIllegal, "send less at once")
		for size := range 4 {
			s.put("t", 1, 100*size+1)
		}
		s.put("local", 20, 1)
		s.forward("a", "t", 4)
		s.refused("t", 1, 1, protocol.ServiceNotAvailable, "stream default is full")
		s.forward("b", "t", 1)
		s.put("t", 1, 1)
		_, want := s.read("t", 1)
		if n, bytes, _ := s.Backlog(s.queue("t"), 1); n != 4 || bytes != want || s.stream(DefaultStream).Bytes != want {
			t.Errorf("backlog of %d messages and %d bytes, want 4 and %d", n, bytes, want)
		}
	})
}

func TestLimitHoldsAgainstSendersAtOnce(t *testing.T) {
	bubble(t, with(Policy{MaxMessages: 50, Ack: protocol.LevelWritten}), func(t *testing.T, s *site) {
		var senders sync.WaitGroup
		for range 8 {
			senders.Go(func() {
				for range 20 {
					_, _ = s.offer("t", 1, 10)
				}
			})
		}
		senders.Wait()
		if got := s.stream("s"); got.Messages > 50 || got.Messages != s.queue("t").Tail().Next || got.Accepted+got.Rejected != 160 {
			t.Errorf("status %+v", got)
		}
	})
}

func TestBlockEndsWithRoomDeadlineOrStop(t *testing.T) {
	bubble(t, with(Policy{MaxMessages: 1, WhenFull: Block, BlockFor: 10 * time.Second}), func(t *testing.T, s *site) {
		s.put("t", 1, 1)
		for _, step := range []struct {
			event  func()
			took   time.Duration
			stored bool
		}{
			{func() { s.forward("core", "t", 1) }, 3 * time.Second, true},
			{func() {}, 10 * time.Second, false},
			{s.stop, 3 * time.Second, false},
		} {
			began := time.Now()
			time.AfterFunc(3*time.Second, step.event)
			if _, err := s.offer("t", 1, 1); (err == nil) != step.stored || time.Since(began) != step.took {
				t.Errorf("%v after %v, want stored %v after %v", err, time.Since(began), step.stored, step.took)
			}
		}
		pass(time.Second)
	})
}

func TestDropOldestGoesByTheOrderOfTheLog(t *testing.T) {
	bubble(t, with(Policy{MaxMessages: 6, WhenFull: DropOldest}), func(t *testing.T, s *site) {
		s.put("other", 9, 1)
		s.put("t", 2, 100)
		_, bytes := s.read("t", 0)
		s.put("t-2", 4, 1)
		s.put("t", 3, 1)
		pass(2 * time.Second)
		s = s.restart()
		s.wantGaps("t 0-2 overflow core", "t-2 0-1 overflow core")
		s.holds("s", 6)
		s.holds(DefaultStream, 9)
		if g, q := s.Gaps().Gaps[0], s.queue("t"); g.Bytes != bytes || g.Stream != "s" || g.StoredTo.IsZero() || q.Min() != 2 || s.Floor(q) != 2 {
			t.Errorf("gap %+v, want %d bytes; the queue begins at %d", g, bytes, q.Min())
		}
	})
}

func TestFloorOutlastsItsMessages(t *testing.T) {
	fixture.Slow(t)
	u := with(Policy{MaxMessages: 1, WhenFull: DropOldest})
	u.store.MaxAge = time.Minute
	bubble(t, u, func(t *testing.T, s *site) {
		s.put("t", 1, 1)
		for range 30 {
			s.put("local", 1, 8<<10)
		}
		s.put("t", 1, 1)
		pass(10 * time.Minute)
		s = s.restart()
		q := s.queue("t")
		if q.Min() != 1 || s.Floor(q) != 1 {
			t.Errorf("the queue begins at %d and its floor is %d, want 1", q.Min(), s.Floor(q))
		}
	})
}

func TestResidenceTimeIgnoresTheClockAndSurvivesStarts(t *testing.T) {
	fixture.Slow(t)
	for cause, p := range map[Cause]Policy{Expired: {TTL: time.Minute}, TooOld: {MaxAge: time.Minute, WhenFull: DropOldest}} {
		var wall atomic.Int64
		wall.Store(5)
		u := with(p)
		u.store.Now = func() time.Time { return time.Unix(wall.Load(), 0) }
		bubble(t, u, func(t *testing.T, s *site) {
			s.put("t", 2, 1)
			pass(10 * time.Second)
			wall.Store(1_800_000_000)
			pass(20 * time.Second)
			s = s.restart()
			s.put("t", 3, 1)
			wall.Store(5)
			pass(10 * time.Second)
			s = s.restart()
			pass(19 * time.Second)
			s.wantGaps()
			pass(4 * time.Second)
			s.wantGaps("t 0-2 " + string(cause) + " core")
			if _, _, age := s.Backlog(s.queue("t"), 2); age < 31*time.Second || age > 33*time.Second {
				t.Errorf("the others have waited %v, want 33s", age)
			}
			pass(30 * time.Second)
			s.holds("s", 0)
		})
	}
}

func TestMessageAgesWhenTheLogHasMovedOn(t *testing.T) {
	fixture.Slow(t)
	u := with(Policy{TTL: 30 * time.Second})
	u.store.MaxBytes = 512 << 10
	bubble(t, u, func(t *testing.T, s *site) {
		s.put("t", 1, 1)
		for range 33 {
			s.put("local", 1, 60_000)
			pass(time.Second)
		}
		s.wantGaps("t 0-1 expired core")
	})
}

func TestTimelineOfAYearIsSmallAndNeverEarly(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const hours = 365 * 24
		l, _ := clock.NewTimeline(clock.New(clock.Options{}), clock.TimelineState{}, 0)
		for i := range int64(hours) {
			l.Mark(i + 1)
			time.Sleep(time.Hour)
		}
		for i := range int64(hours) {
			if got, want := l.Age(i).Certain, time.Duration(hours-i)*time.Hour; got > want || got < want-want/clock.Precision {
				t.Fatalf("age %v, want %v", got, want)
			}
		}
		marks := l.State(hours).Marks
		if len(marks) > 1000 {
			t.Errorf("%d marks", len(marks))
		}
	})
}

func TestAgesOfTheStoreRemoveNothingThatIsHeld(t *testing.T) {
	u := setup{Settings: Settings{Policies: []Policy{{Name: "s", Topics: []string{"local"}, RetainFor: []string{"g"}}}}}
	u.store.MaxAge, u.store.TopicMaxAge = time.Second, func(string) (time.Duration, bool) { return time.Second, true }
	bubble(t, u, func(t *testing.T, s *site) {
		for range 4 { // no lane and no consumer has ever looked at these queues
			s.put("t", 1, 30_000)
			s.put("local", 1, 30_000)
		}
		pass(30 * time.Second)
		for _, topic := range []string{"t", "local"} {
			if bodies, _ := s.read(topic, 0); len(bodies) != 4 {
				t.Errorf("%d messages of %s are left", len(bodies), topic)
			}
		}
		s.forward("core", "t", 4)
		if pass(30 * time.Second); s.queue("t").Min() != 4 {
			t.Error("what is forwarded does not age")
		}
	})
}

func TestStartDoesNotCountTheWholeBacklog(t *testing.T) {
	defer func(was int64) { countAtOnce = was }(countAtOnce)
	countAtOnce = 20
	u := with(Policy{MaxBytes: 600_000, WhenFull: DropOldest})
	u.paused, u.store.SegmentBytes = true, 1<<20
	bubble(t, u, func(t *testing.T, s *site) {
		s.put("t", 256, 1000) // by these the backlog is taken for more than the limit
		s.put("t", 700, 1)
		_, want := s.read("t", 100)
		s = s.restart()
		if got := s.stream("s"); !got.Estimated || got.Messages != 956 || got.Bytes < 600_000 {
			t.Fatalf("status %+v", got)
		}
		defer run(s.Run)()
		s.forward("core", "t", 100)
		pass(5 * time.Second)
		if got := s.stream("s"); got.Estimated || got.Bytes != want {
			t.Errorf("status %+v, want %d bytes", got, want)
		}
		s.wantGaps()
	})
}

// burst returns a function that takes 32 sends through the gate, as a connection does.
func burst(s *site) func() {
	var b spool.Batch
	sends, m := make([]broker.Send, 32), message.Message{Body: []byte("x")}
	queues := []*spool.Queue{s.spool.Queue("t", 0), s.spool.Queue("t", 1)}
	return func() {
		b.Reset()
		for i := range sends {
			first, _ := b.Add(queues[i%2], &m)
			sends[i] = broker.Send{Topic: "t", First: first, Count: 1}
		}
		if s.Append(context.Background(), &b, sends); sends[31].Err != nil {
			s.t.Fatal(sends[31].Err)
		}
	}
}

func BenchmarkGate(b *testing.B) {
	u := with(Policy{})
	u.store.SegmentBytes, u.store.Flush = 64<<20, spool.FlushAsync
	once := burst(start(b, u))
	b.ReportAllocs()
	for b.Loop() {
		once()
	}
}
