package lanes

import (
	"testing"
	"time"
)

func TestHandoverWaitsOnlyForAnUpstreamThatIsUp(t *testing.T) {
	for silence, wait := range map[time.Duration]time.Duration{time.Second: stopPeriod, time.Hour: 0} {
		simulate(t, func(t *testing.T, s *site) {
			s.start()
			s.o.Handover = true
			s.core.behave(silent)
			s.put("t", "k", 1)
			pass(silence)
			for s.plan.Load().schedulers["core"].idle() {
				pass(time.Second)
			}
			began := time.Now()
			s.stop()
			within(t, "virtual time of the stop", time.Since(began), wait, wait+100*time.Millisecond)
		})
	}
}
