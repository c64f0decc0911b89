package spool

import (
	"math/rand/v2"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/spool/internal/storedir"
	"github.com/sluicemq/sluice/spool/segment"
)

func TestFollowerNotesACleanStopUntilItsNextStart(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		o, disk := onFaultyDisk(t, testOptions(t, t.TempDir()))
		wantAfterPowerCut := func(when string, want bool) {
			t.Helper()
			left := t.TempDir()
			must(t, disk.Crash(rand.New(rand.NewPCG(1, 2)), left))
			if got := storedir.IsPaused(segment.OS(), left); got != want {
				t.Errorf("%s, the note of a clean stop is %t, want %t", when, got, want)
			}
		}
		s := openRole(t, o, Follower)
		wantAfterPowerCut("before the stop", false)
		start(t, s)()
		wantAfterPowerCut("after the stop", true)

		s = openRole(t, o, Leader)
		wantAfterPowerCut("after the next start", false)
		if s.lastRun.Shutdown != storedir.Crash {
			t.Errorf("a promotion follows the shutdown %d, want Sluice's own crash", s.lastRun.Shutdown)
		}
	})
}
