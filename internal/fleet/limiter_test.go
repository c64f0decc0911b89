package fleet

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// owners is an Access with the users of some ids, and a rate of 1 MiB for all.
type owners map[string]string

func (o owners) Owner(edge string) string        { return o[edge] }
func (owners) Rate(string) int64                 { return 1 << 20 }
func (owners) Connections(string) []Caller       { return nil }
func (owners) ForgetDenial(string)               {}
func (owners) Describe([]Edge, map[string]int64) {}

func (o owners) Release(edge string) error {
	delete(o, edge)
	return nil
}

func (o owners) Adopt(edges []Edge) error {
	for _, e := range edges {
		o[e.ID] = e.User
	}
	return nil
}

func TestALimiterStopsASenderThatIgnoresDelays(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		l := &Limiter{access: owners{}}
		for range 100 {
			if due := l.Charge(&Pace{}, 1<<10); time.Until(due) > time.Millisecond || l.saturated(false) {
				t.Fatal("a trickle is limited")
			}
			time.Sleep(10 * time.Millisecond)
		}
		if n := testing.AllocsPerRun(63, func() { l.Charge(&Pace{}, 1<<20) }); n > 0 || l.Check() != nil {
			t.Errorf("%v allocations; after 64 MiB: %v", n, l.Check())
		}
		l.Charge(&Pace{}, 1<<20)
		if l.Check() == nil || !l.saturated(false) {
			t.Error("the sender may go on")
		}
		time.Sleep(80 * time.Second)
		if l.Check() != nil || l.saturated(false) {
			t.Error("the debt is never paid")
		}
	})
}

func TestALimiterHoldsAFullWindowBackForAMinute(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		l, began := &Limiter{access: owners{}, held: new(atomic.Int32)}, time.Now()
		var pace Pace
		for _, want := range []time.Duration{24 * time.Second, 49 * time.Second, 60 * time.Second} {
			for range 100 { // 25 s at the rate
				l.Charge(&pace, 256<<10)
				l.Hold(t.Context(), &pace, 256<<10)
			}
			if got := time.Since(began); got != want {
				t.Errorf("held for %s, want %s", got, want)
			}
		}
	})
}
