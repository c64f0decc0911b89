package pop

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/duetime"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestRestartAfterAStepKeepsInvisibleTimes(t *testing.T) {
	for _, step := range []time.Duration{-8 * time.Hour, 8 * time.Hour} {
		fixture.Bubble(t, func(t *testing.T) {
			then := time.Now().Add(step).UnixMilli()
			row := checkRow{Visible: then + 60_000, Wait: 60_000, NotBefore: duetime.Mark(time.Now().Add(time.Minute))}
			o := (*order)(nil).follow(nil, then, then, 60_000, []int64{0, 1}, 0).hide(1, then+90_000)
			o.Marked = markAt(then)
			time.Sleep(20 * time.Second)
			now := time.Now().UnixMilli()
			o.restoreTimes()
			got := [...]int64{row.remaining(now), o.visible() - now, o.blockedUntil(nil) - now}
			if got != [...]int64{40_000, 40_000, 70_000} {
				t.Errorf("after a step of %v, %v ms remain", step, got)
			}
		})
	}
}
