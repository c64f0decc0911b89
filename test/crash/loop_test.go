//go:build system && crash

package crash

import (
	"flag"
	"testing"
)

var killsFlag = flag.Int("kills", 100, "how often the loops kill")

func TestBrokerLoop(t *testing.T) {
	for _, flush := range []string{"sync", "async"} {
		t.Run("flush "+flush, func(t *testing.T) { killBroker(t, flush, *killsFlag, 2000) })
	}
}

func TestSidecarLoop(t *testing.T) {
	for _, flush := range []string{"sync", "async"} {
		t.Run("flush "+flush, func(t *testing.T) {
			kills, rng := make([]victim, *killsFlag), newRand(t.Name()+" victims")
			for i := range kills {
				kills[i] = victim(rng.IntN(int(victims)))
			}
			killSidecar(t, flush, kills, 1500)
		})
	}
}

func TestFullSidecarLoop(t *testing.T) {
	kills, rng := make([]victim, *killsFlag), newRand(t.Name()+" victims")
	for i := range kills {
		kills[i] = victim(rng.IntN(int(victims)))
	}
	killFullSidecar(t, kills, 3000)
}

func TestBrokerCuts(t *testing.T) {
	for _, flush := range []string{"sync", "async"} {
		t.Run("flush "+flush, func(t *testing.T) { cutBroker(t, flush, *killsFlag) })
	}
}

func TestSidecarCuts(t *testing.T) { cutSidecar(t, *killsFlag) }
