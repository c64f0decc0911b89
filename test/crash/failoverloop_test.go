//go:build system && crash

package crash

import (
	"flag"
	"fmt"
	"slices"
	"testing"
)

var failoversFlag = flag.Int("failovers", 200, "rounds of the failover tests for each role")

var pairFaults = []pairFault{
	slaveCrashes, slaveLosesDisk, slaveResyncs, masterCrashes, bothCrash,
	masterLosesDisk, masterIsReplaced, onlySlaveReturns, masterFollowsSlave, plannedSwitch,
}

func TestBrokerFailovers(t *testing.T) { runRandomFailovers(t, false) }

func TestSidecarFailovers(t *testing.T) { runRandomFailovers(t, true) }

// runRandomFailovers spreads the rounds over sites, to bound what is read back. Every other site has power cuts.
func runRandomFailovers(t *testing.T, sidecar bool) {
	rng := newRand(t.Name())
	var rounds []failoverRound
	for len(rounds) < *failoversFlag {
		for _, i := range rng.Perm(len(pairFaults)) {
			variant := rng.IntN(4)
			rounds = append(rounds, failoverRound{fault: pairFaults[i], atCore: sidecar && variant == 0, coreDown: sidecar && variant == 1})
		}
	}
	for i, part := range slices.Collect(slices.Chunk(rounds[:*failoversFlag], len(pairFaults))) {
		if !t.Run(fmt.Sprintf("site %d", i+1), func(t *testing.T) { runFailovers(t, sidecar, i%2 == 0, part) }) {
			return
		}
	}
}
