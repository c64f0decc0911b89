package lanes

import (
	"testing"
	"time"
)

// eachSkip runs a test with a linger of a minute, for each reason not to send a message. skip has the properties of
// such a message, and send those of another.
func eachSkip(t *testing.T, test func(t *testing.T, s *site, skip, send []string)) {
	t.Run("local", func(t *testing.T) {
		lingering(t, func(t *testing.T, s *site) { test(t, s, []string{PropertyLocal, "unchanged"}, nil) })
	})
	t.Run("filtered", func(t *testing.T) {
		lingering(t, func(t *testing.T, s *site) {
			s.settings.Rules[0].Filter = "level = 'high'"
			test(t, s, []string{"level", "low"}, []string{"level", "high"})
		})
	})
}

func TestSkippedMessagesFillNoBatch(t *testing.T) {
	eachSkip(t, func(t *testing.T, s *site, skip, send []string) {
		s.tune(func(u *Upstream) { u.Limit.Messages = 100 })
		s.start()
		s.beginLinger()
		for round := range 3 {
			for range 10 {
				s.put("t", "a", 99, skip...)
				s.put("t", "a", 1, send...)
				pass(time.Second)
			}
			want(t, "sent before the tick", s.core.seen().stored, round*10)
			want(t, "backlog", s.lane("t").Backlog, 10)
			pass(52 * time.Second)
			want(t, "sent", s.core.seen().stored, (round+1)*10)
			want(t, "batches", s.core.seen().attempts, round+1)
			want(t, "backlog after the tick", s.lane("t").Backlog, 0)
		}
	})
}

func TestTheOtherMessagesOfAllQueuesStillFillABatch(t *testing.T) {
	eachSkip(t, func(t *testing.T, s *site, skip, send []string) {
		s.tune(func(u *Upstream) { u.Limit.Messages = 100 })
		s.start()
		s.beginLinger()
		s.put("t", "a", 500, skip...)
		s.put("t", "a", 50, send...)
		s.put("u", "a", 49, send...)
		s.put("u", "a", 500, skip...)
		pass(5 * time.Second)
		want(t, "sent of 99", s.core.seen().stored, 0)
		s.put("u", "a", 1, send...)
		pass(500 * time.Millisecond)
		want(t, "sent of 100", s.core.seen().stored, 100)
	})
}

func TestSkippedMessagesAreNoBacklogAndChangeNoReport(t *testing.T) {
	eachSkip(t, func(t *testing.T, s *site, skip, send []string) {
		s.start()
		s.beginLinger()
		s.put("t", "a", 1, send...)
		pass(62 * time.Second)
		idle := s.figures("core")
		for range 30 {
			s.put("t", "a", 50, skip...)
			want(t, "figures", s.figures("core"), idle)
			pass(7 * time.Second)
		}
		want(t, "backlog", idle.Backlog, 0)
		want(t, "batches", s.core.seen().attempts, 1)
	})
}
