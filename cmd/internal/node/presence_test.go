package node_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

// runPingedEdge starts a core and the edge a, which has a downlink, and waits until it is idle.
func runPingedEdge(t *testing.T) (*securedSite, *dyingNetwork, *member) {
	s := newSecuredSite(t)
	s.runCore()
	o, network := s.edgeOptions(t.TempDir(), s.token("a")), &dyingNetwork{shopNetwork: s.shop}
	o.Network = network
	edge := &member{t: t, Node: nodetest.StartWith(t, o)}
	time.Sleep(10 * time.Minute)
	s.expectListed(fleet.Online)
	return s, network, edge
}

func (s *securedSite) expectListed(want fleet.State) {
	s.t.Helper()
	if edges := s.core.Broker().Edges().List(); len(edges) != 1 || edges[0].State != want {
		s.t.Fatalf("want one edge that is %s, have %+v", want, edges)
	}
}

func TestUnansweredCallMakesAnEdgeDisconnectedUntilItIsHeard(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, network, _ := runPingedEdge(t)
		network.dead.Store(true)
		time.Sleep(time.Second)
		err := fleet.Transport(s.core.Broker().Edges().Call).Do(t.Context(), fleet.Call{Edge: "a", Method: http.MethodGet, Path: "/v1/status"}, nil, nil)
		if !fleet.IsOffline(err) {
			t.Fatalf("the call has ended with %v", err)
		}
		s.expectListed(fleet.Disconnected)
		network.dead.Store(false)
		time.Sleep(time.Minute)
		s.expectListed(fleet.Online)
	})
}

func TestPingsAreNoContactWithAnEdge(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, network, _ := runPingedEdge(t)
		network.dead.Store(true)
		time.Sleep(protocol.KeepAliveTimeout + 30*time.Second)
		s.expectListed(fleet.Disconnected)
	})
}

func TestOutageOfAnUpstreamWithADownlinkIsOneProblem(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, _, edge := runPingedEdge(t)
		s.stopCore()
		post(t, s.network, edge.Node, "1")
		time.Sleep(time.Minute)
		edge.expectProblems("upstream-offline")
	})
}
