package corehttp_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestConnectionsToBrokersAreSharedBoundedAndClosed(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *core) {
		c.createTopic("t", 4, brokerB)
		before := c.network.toB.Load()
		wantOpen := func(want int64) {
			t.Helper()
			time.Sleep(time.Second)
			if got := c.network.toB.Load() - before; got != want {
				t.Fatalf("%d connections are open, want %d", got, want)
			}
		}
		s := c.open(hostA + events)
		wantOpen(1)
		s.close()
		wantOpen(0)
		for range 3 {
			c.post(hostA+messages, "x").want(http.StatusOK)
		}
		wantOpen(1)
		for i := range 260 {
			c.login("root", "root-secret", fmt.Sprintf("127.1.%d.%d", i/200, i%200), nil).post(hostA+messages, "x").want(http.StatusOK)
		}
		wantOpen(256)
		time.Sleep(15 * time.Second)
		wantOpen(0)
	})
}
