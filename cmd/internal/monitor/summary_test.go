package monitor_test

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestSummaryIsReusedInProportionToItsCost(t *testing.T) {
	for cost, reuse := range map[time.Duration]time.Duration{0: 500 * time.Millisecond, 100 * time.Millisecond: 2 * time.Second, time.Second: 5 * time.Second} {
		fixture.Bubble(t, func(t *testing.T) {
			m, reads := monitor.New(), 0
			m.Sources.Namesrv = func() monitor.Namesrv {
				time.Sleep(cost)
				reads++
				return monitor.Namesrv{Topics: reads}
			}
			first := m.Summary()
			time.Sleep(reuse - time.Millisecond)
			if m.Summary() != first {
				t.Errorf("a summary that took %s is not reused for %s", cost, reuse)
			}
			time.Sleep(time.Millisecond)
			if next := m.Summary(); next.Namesrv.Topics != 2 || !next.Time.After(first.Time) {
				t.Errorf("after %s: %+v", reuse, next)
			}
		})
	}
}
