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

func TestUnsentMessagesTakeSpaceButHardlyAnyLink(t *testing.T) {
	// The link carries 60 kB/s, and 10,000 messages of 1000 bytes wait.
	for unsent, seconds := range map[float64]float64{0: 200, 0.5: 91, 0.99: 1.753, 1: 0.084} {
		s := outage(streams.Policy{Name: "a"})
		s.Flows[0].Unsent = map[string]float64{"core": unsent}
		p := predict(t, s)
		if !about(p.Drain, seconds) || p.HeldBytes != 1e7 {
			t.Errorf("with %g unsent, %d bytes drain in %v, want %g s", unsent, p.HeldBytes, p.Drain, seconds)
		}
	}
}

func TestEachLinkHasItsOwnUnsentShare(t *testing.T) {
	s := outage(streams.Policy{Name: "a"})
	s.Links = append(s.Links, Link{Name: "narrow", Rate: 600})
	s.Flows[0].Links = []string{"core", "narrow"}
	s.Flows[0].Unsent = map[string]float64{"narrow": 0.99}
	if p := predict(t, s); !about(p.Drain, 212) {
		t.Errorf("the drain takes %v", p.Drain)
	}
}

func TestUnsentMessagesDoNotCountTowardsTheBacklogRate(t *testing.T) {
	s := outage(streams.Policy{Name: "a"})
	s.Flows[0].Unsent = map[string]float64{"core": 0.9}
	s.BacklogRates = map[string]float64{"core": 5}
	if p := predict(t, s); !about(p.Drain, 200) {
		t.Errorf("1000 messages drain in %v", p.Drain)
	}
}
