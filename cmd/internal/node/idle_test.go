package node_test

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
)

func TestHousekeepingOfAnIdleNodeSlowsDown(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		n := nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker,sidecar", shortBackoff)
		post(t, network, n, "1")
		awaitDrained(t, n)
		for role, store := range n.Stores() {
			ticker := store.Activity().NewTicker(time.Second) // it ticks as the store's own loops do
			for began := time.Now(); time.Since(began) < time.Minute; {
				<-ticker.Next()
			}
			const want = 60
			ticks := 0
			for began := time.Now(); time.Since(began) < want*wake.IdleInterval; ticks++ {
				<-ticker.Next()
			}
			if ticker.Stop(); ticks != want {
				t.Errorf("the %s's housekeeping woke %d times, want %d", role, ticks, want)
			}
		}
	})
}
