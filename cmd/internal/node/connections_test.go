package node_test

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/remoting"
)

// A dialCounter counts the connections that a node opens.
type dialCounter struct {
	*memnet.Network
	dials atomic.Int64
}

func (n *dialCounter) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.dials.Add(1)
	return n.Network.Dial(ctx, address)
}

func TestTunnelsToTheGatewaysOwnServersNeedNoSocket(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newGatewaySite(t)
		network := &dialCounter{Network: s.network}
		nodetest.Start(t, network, t.TempDir(), "roles=namesrv,broker", s.gateway(443))
		var dials [2]int64
		for i := range dials {
			edge := s.startEdge(t.TempDir(), "wss://core.example.com")
			post(t, s.network, edge, "1")
			awaitDrained(t, edge)
			edge.Stop()
			dials[i] = network.dials.Load()
		}
		if dials[1] != dials[0] {
			t.Errorf("the core has opened %d connections for the second edge", dials[1]-dials[0])
		}
	})
}

func TestACoreSaysThatItRefusesConnections(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		network := memnet.New()
		core := nodetest.Start(t, network, t.TempDir(), "roles=namesrv", adminListen)
		for range remoting.DefaultMaxConns + 1 {
			conn, err := network.Dial(t.Context(), core.Addr(node.Namesrv))
			must(t, err)
			t.Cleanup(func() { _ = conn.Close() })
			synctest.Wait() // the server accepts it
		}
		adminClient{t: t, network: network, addr: adminAddr}.expect("/v1/status", http.StatusOK, "connections-refused", "because 8192 are open")
	})
}
