//go:build sweep

package spool

import (
	"cmp"
	"os"
	"strconv"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// The tests in this file are the full sweeps. The tests without a build tag run a sample of each.

// strideUnless returns 1 if the environment variable is set, and stride otherwise.
func strideUnless(variable string, stride int) int {
	if os.Getenv(variable) != "" {
		return 1
	}
	return stride
}

func TestBitFlips(t *testing.T) { bitFlips(t, strideUnless("SPOOL_TEST_FULL", 16)) }

func TestTornLastRecord(t *testing.T) { tornLastRecord(t, 1) }

func TestAnyCallFails(t *testing.T) { anyCallFails(t, strideUnless("SPOOL_SWEEP", 13)) }

func TestPowerCutBeforeAnyCall(t *testing.T) {
	powerCutBeforeAnyCall(t, strideUnless("SPOOL_SWEEP", 13))
}

func TestPowerCutBeforeEveryCallOfReclaiming(t *testing.T) { powerCutWhileReclaiming(t, 1) }

func TestPowerCutBeforeEveryCallOfCompressing(t *testing.T) { powerCutWhileCompressing(t, 1) }

func TestAnyCallOfCompressingFails(t *testing.T) { anyCallOfCompressingFails(t, 1) }

func TestModelOfCompressedMessages(t *testing.T) {
	modelOfCompressedMessages(t, uint64(20/strideUnless("SPOOL_SWEEP", 10)), 1000)
}

func TestPowerCutWhilePunchingHoles(t *testing.T) { powerCutWhilePunchingHoles(t, 1) }

func TestPowerCutAfterAKill(t *testing.T) { powerCutAfterAKill(t, 1) }

func TestAnyCallOfReclaimingFails(t *testing.T) { anyCallOfReclaimingFails(t, 1) }

func TestPowerCut(t *testing.T) {
	text := cmp.Or(os.Getenv("SPOOL_POWER_CUTS"), "30")
	cuts, err := strconv.Atoi(text)
	if err != nil || cuts < 1 {
		t.Fatalf("SPOOL_POWER_CUTS is %q, want a positive number", text)
	}
	powerCuts(t, cuts)
}

func TestManyQueues(t *testing.T) { fixture.Bubble(t, func(t *testing.T) { manyQueues(t, 3000) }) }

func TestIndexSurvives(t *testing.T) { fixture.Bubble(t, func(t *testing.T) { indexSurvives(t, 200) }) }

func TestTruncationSurvivesFaults(t *testing.T) { truncationFaults(t, strideUnless("SPOOL_SWEEP", 5)) }

func TestPromotedFollowerEqualsLeaderSeeds(t *testing.T) {
	followerModel(t, 1, uint64(1+26/strideUnless("SPOOL_SWEEP", 26)))
}

func TestSeedingSurvivesFaults(t *testing.T) { seedingFaults(t, strideUnless("SPOOL_SWEEP", 3)) }

func TestRewindingSurvivesFaults(t *testing.T) { rewindingFaults(t, strideUnless("SPOOL_SWEEP", 3)) }

func TestReplicationModelSeeds(t *testing.T) {
	replicationModel(t, uint64(40/strideUnless("SPOOL_SWEEP", 13)))
}
