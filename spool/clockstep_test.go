package spool

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// Messages stored with a wrong clock do not change when earlier messages expire.
func TestClockStepBackExpiresNothing(t *testing.T) {
	const past, future = -81 * 365 * 24 * time.Hour, 50 * 365 * 24 * time.Hour
	// Each entry is the clock's error during one run of the process.
	for name, runs := range map[string][]time.Duration{
		"one start in the past":   {0, past, 0},
		"two starts in the past":  {past, 0, past + time.Minute, 0},
		"one start in the future": {future, 0},
	} {
		for _, clean := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/clean=%v", name, clean), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) { testClockSteps(t, runs, clean) })
			})
		}
	}
}

func testClockSteps(t *testing.T, runs []time.Duration, clean bool) {
	o := testOptions(t, t.TempDir())
	o.SegmentBytes, o.MaxAge = 256<<10, time.Hour
	for _, skew := range runs {
		o.Now = func() time.Time { return time.Now().Add(skew) }
		fillStore(t, o, 4, clean)
	}
	s := mustOpen(t, o)
	defer shutDown(t, s, true)
	q := s.Queue("TopicTest", 0)
	time.Sleep(o.MaxAge - time.Millisecond)
	if runOnce(t, s); q.Min() != 0 {
		t.Errorf("%d messages were deleted before MaxAge", q.Min())
	}
	time.Sleep(time.Millisecond)
	if runOnce(t, s); q.Min() == 0 {
		t.Error("nothing was deleted at MaxAge")
	}
}
