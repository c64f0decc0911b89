package simulate

import (
	"testing"

	"github.com/sluicemq/sluice/upstream/streams"
)

func TestBacklogRateComesOnTopOfLiveTrafficWithinTheLink(t *testing.T) {
	for rate, seconds := range map[float64]float64{5: 4000, 300: 500} {
		s := outage(streams.Policy{Name: "a", Priority: 1}, streams.Policy{Name: "b"})
		s.BacklogRates = map[string]float64{"core": rate}
		if p := predict(t, s); !about(p.Drain, seconds) {
			t.Errorf("at %g a second the drain takes %v, want %g s", rate, p.Drain, seconds)
		}
	}
}
