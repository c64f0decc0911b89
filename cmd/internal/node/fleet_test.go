package node_test

import (
	"context"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

func TestTheListOfEdgesSurvivesARoleChange(t *testing.T) {
	fixture.Slow(t)
	for name, way := range switches {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			network := memnet.New()
			nodetest.Start(t, network, t.TempDir(), "roles=namesrv")
			p, c := newPair(t, network, "broker").start(), connect(t, client.Options{Network: network})
			master := fleet.Caller(func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
				return c.Call(ctx, p.master.Addr(node.Broker), req)
			})
			for _, id := range []string{"kept", "retired"} {
				report := fleet.Report{Edge: id, Figures: fleet.Figures{Backlog: 7, Gaps: 1}}
				req := protocol.NewRequest(protocol.ReportEdge, nil, report.Append(nil))
				req.AddField(fleet.FieldTopic, "demo")
				_, err := c.CallOK(t.Context(), p.master.Addr(node.Broker), req)
				must(t, err)
			}
			_, err := master.Forget(t.Context(), "retired")
			must(t, err)

			p.switchRoles(way)

			var edges []fleet.Edge
			eventually(t, func() (err error) { edges, err = master.List(t.Context()); return err })
			if len(edges) != 1 || edges[0].ID != "kept" || edges[0].Figures == nil || edges[0].Backlog != 7 || edges[0].LossAge == 0 {
				t.Errorf("the new master lists %+v", edges)
			}
		})
	}
}
