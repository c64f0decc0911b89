package console

import (
	"net/http"
	"slices"

	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
)

// withEdges returns a handler that calls h with the broker's edges, if the user may list them.
func (c *Console) withEdges(h func(*request, *fleet.Table) (any, error)) handler {
	return withSlot(c, brokerStore, c.o.Broker, func(r *request, b serving.Broker) (any, error) {
		if err := r.require(protocol.ListEdges, "", ""); err != nil {
			return nil, err
		}
		if b.Master == nil {
			return nil, c.unavailable(r, brokerStore)
		}
		return h(r, b.Master.Edges())
	})
}

func listEdges(r *request, table *fleet.Table) (any, error) {
	p, err := r.listParams()
	if err != nil {
		return nil, err
	}
	edges, cause := fleet.Triage(table.List()), r.params.Get("cause")
	totals := fleet.Sum(edges)
	edges = slices.DeleteFunc(edges, func(e fleet.Assessment) bool {
		return cause != "" && e.Cause() != cause || !p.matches(e.ID, e.Address) && (e.Figures == nil || !p.matches(e.Version))
	})
	return Edges{pageOf(p, edges), totals}, nil
}

func showEdge(r *request, table *fleet.Table) (any, error) {
	id := r.params.Get("id")
	detail, found := table.Detail(id)
	if !found {
		return nil, errorf(http.StatusNotFound, "this broker lists no edge %.64q", id)
	}
	return detail, nil
}
