package streams

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

func TestOnlyTrafficOverALimitCausesARoundAtOnce(t *testing.T) {
	bubble(t, with(Policy{MaxMessages: 3, WhenFull: DropOldest}), func(t *testing.T, s *site) {
		s.put("t", 1, 1)
		pass(2*roundEvery + wake.Until(roundEvery) + 100*time.Millisecond)
		s.put("t", 1, 1)
		pass(100 * time.Millisecond)
		if len(s.traffic) == 0 {
			t.Error("a message within the limits has caused a round")
		}
		s.put("t", 2, 1)
		pass(100 * time.Millisecond)
		if floor := s.Floor(s.queue("t")); floor != 1 {
			t.Errorf("%d messages are dropped, want 1", floor)
		}
	})
}
