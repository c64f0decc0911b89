package console

import (
	"net/http"
	"slices"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
)

const recentRollouts = 5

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
	totals := Totals{fleet.Sum(edges), undeliveredAge(edges)}
	edges = slices.DeleteFunc(edges, func(e fleet.Assessment) bool {
		return cause != "" && e.Cause() != cause || !p.matches(e.ID, e.Address) && (e.Figures == nil || !p.matches(e.Version))
	})
	return Edges{pageOf(p, edges), totals}, nil
}

// undeliveredAge returns the age of the oldest report that adds to the sum of undelivered messages.
func undeliveredAge(edges []fleet.Assessment) (age time.Duration) {
	for i := range edges {
		if fleet.Sum(edges[i:i+1]).Undelivered > 0 {
			age = max(age, edges[i].ReportAge)
		}
	}
	return age
}

func showEdge(r *request, table *fleet.Table) (any, error) { return findEdge(r, table) }

func findEdge(r *request, table *fleet.Table) (fleet.Detail, error) {
	id := r.params.Get("id")
	detail, found := table.Detail(id)
	if !found {
		return detail, errorf(http.StatusNotFound, "this broker lists no edge %.64q", id)
	}
	return detail, nil
}

func listRollouts(r *request, table *fleet.Table) (any, error) {
	if err := r.require(protocol.ListRollouts, "", ""); err != nil {
		return nil, err
	}
	all := table.Manager().Rollouts()
	page := Page[Rollout]{Total: len(all), Items: []Rollout{}}
	if len(all) == 0 {
		return page, nil
	}
	edges := table.List()
	for _, rollout := range all[:min(len(all), recentRollouts)] {
		page.Items = append(page.Items, describeRollout(all, rollout, edges))
	}
	return page, nil
}

// describeRollout counts the edges that do not report here apart, because this broker would never see them finish.
func describeRollout(all fleet.Rollouts, rollout *fleet.Rollout, edges []fleet.Edge) Rollout {
	known := slices.DeleteFunc(slices.Clone(edges), func(e fleet.Edge) bool {
		return rollout.Concerns(&e) && e.Unmanaged() == "" && (e.Figures == nil || e.State == fleet.Unreported)
	})
	progress := all.Progress(rollout, known)
	shown := Rollout{Rollout: *rollout, State: progress.State, Counts: progress.Counts(), Unreported: len(edges) - len(known)}
	shown.Text = ""
	if (shown.State == "done" || shown.State == "waiting" && progress.Offline == 0) && shown.Unreported > 0 {
		shown.State = "unknown"
	}
	return shown
}
