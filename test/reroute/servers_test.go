package reroute

import (
	"maps"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

// members returns what one name server says about broker-a.
func (c *cluster) members(server int) map[int64]string {
	cl, err := client.New(client.Options{NameServers: c.names[server : server+1], Network: c.net})
	must(c.t, err)
	defer background(c.t, cl.Run)()
	route, err := cl.QueryRoute(c.t.Context(), client.DefaultTopic)
	if err != nil {
		return nil
	}
	return route.BrokerDatas[0].BrokerAddrs
}

func (c *cluster) wantMaster(addr string, servers ...int) {
	c.t.Helper()
	for _, server := range servers {
		if got := c.members(server); !maps.Equal(got, map[int64]string{0: addr}) {
			c.t.Errorf("name server %d lists %v, want only the master %s", server, got, addr)
		}
	}
}

func TestLiveNameServersListTheNewMasterAtOnce(t *testing.T) {
	fixture.Slow(t)
	eachFault(t, newCore, func(t *testing.T, c *cluster, f fault) {
		c.failOver(f)
		c.wantMaster(address(1, 10910), 1, 2)
	})
}

func TestADeposedMasterStaysOutOfTheRoute(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := newCore(t)
		c.failOver(faults[0])
		stopDeposed := c.startBroker("broker-a", t.TempDir(), 0, 10910, 1)
		c.wantMaster(address(1, 10910), 0, 1, 2)
		stopDeposed()
		c.wantMaster(address(1, 10910), 0, 1, 2)

		c.stopMaster()
		c.startBroker("broker-a", t.TempDir(), 0, 10910, 1)
		time.Sleep(time.Minute)
		if got := c.members(0); got != nil {
			t.Errorf("a minute after the new master has left, the route has %v", got)
		}
		time.Sleep(2 * time.Minute) // by now it is a group that has been set up again
		c.wantMaster(address(0, 10910), 0, 1, 2)
	})
}

func TestASilentNameServerHardlyDelaysAStop(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newCore(t)
		c.net.setSilent(host(2), true)
		began := time.Now()
		if c.stopMaster(); time.Since(began) > 250*time.Millisecond {
			t.Errorf("the stop took %v", time.Since(began))
		}
		if got := c.members(1); got != nil {
			t.Errorf("the route still has %v", got)
		}
	})
}

func TestARestartedNameServerLearnsTheMaster(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c := newCore(t)
		c.stopNameServer[2]()
		time.Sleep(time.Second)
		c.startNameServer(2)
		time.Sleep(bound)
		c.wantMaster(address(0, 10910), 2)
	})
}
