package delay

import (
	"strconv"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
)

// TestNeverEarly: whatever way a message asks for later delivery, it comes when the time is
// there, to the millisecond, and not before.
func TestNeverEarly(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := start(t, t.TempDir())
		began := time.Now()
		want := map[string]time.Duration{
			"level": 10 * time.Second, "seconds": 7 * time.Second, "millis": 1234 * time.Millisecond, "time": 59 * time.Second,
			"whole second": time.Minute, "minutes": 3 * time.Minute, "now": 0, "past": 0,
		}
		millis := func(d time.Duration) string { return strconv.FormatInt(began.Add(d).UnixMilli(), 10) }
		s.send(
			mail("level", message.PropertyDelay, "3"),
			mail("seconds", message.PropertyTimerDelaySeconds, "7"),
			mail("millis", message.PropertyTimerDelayMillis, "1234"),
			mail("time", message.PropertyTimerDeliverMillis, millis(59*time.Second)),
			mail("whole second", message.PropertyTimerDeliverMillis, millis(time.Minute)),
			in(3*time.Minute, "minutes"),
			mail("now", message.PropertyTimerDelayMillis, "0"),
			mail("past", message.PropertyTimerDeliverMillis, "1000"),
		)
		time.Sleep(4 * time.Minute)
		got := s.came()
		if len(got) != len(want) {
			t.Fatalf("came %q", bodies(got))
		}
		for _, m := range got {
			after := time.UnixMilli(m.StoreTimestamp).Sub(began)
			if late := after - want[string(m.Body)]; late < 0 || late > 5*time.Millisecond {
				t.Errorf("%s came after %v, want %v", m.Body, after, want[string(m.Body)])
			}
		}
	})
}
