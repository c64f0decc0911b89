package retention

import (
	"testing"
	"testing/synctest"
	"time"
)

// Steps of the wall clock, forward or back, do not age messages.
func TestRetentionClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const age = 72 * time.Hour
		newest := time.Now().UnixMilli()
		c := newClock(time.Now(), newest, age)
		wall := time.Now()
		time.Sleep(time.Hour)
		for name, step := range map[string]time.Duration{"+25 y": 25 * 365 * 24 * time.Hour, "+1 h": time.Hour, "none": 0} {
			if got := c.now(wall.Add(time.Hour + step)); got != newest+time.Hour.Milliseconds() {
				t.Errorf("%s: the clock is at +%v", name, time.Duration(got-newest)*time.Millisecond)
			}
		}
		if got := c.now(wall.Add(-time.Hour)); got >= newest {
			t.Errorf("a wall clock behind makes messages older: +%v", time.Duration(got-newest)*time.Millisecond)
		}
		// Started with a clock in 2050, or after a long time off.
		c = newClock(wall.Add(25*365*24*time.Hour), newest, age)
		if got := c.now(wall.Add(25 * 365 * 24 * time.Hour)); got > newest+age.Milliseconds()/2 {
			t.Errorf("start in the future: +%v", time.Duration(got-newest)*time.Millisecond)
		}
	})
}
