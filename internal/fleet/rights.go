package fleet

import (
	"cmp"
)

// Access is what a Table needs of the broker's access control. Only Adopt and Release wait for the disk.
type Access interface {
	// Owner returns the user to whom an edge id belongs, or "".
	Owner(edge string) string
	// Adopt gives the ids that have never had an owner to the users in a list that an older release has saved.
	Adopt(edges []Edge) error
	// Release frees an id for the next user, and its consumer groups for longer ids.
	Release(edge string) error
	// Rate returns an edge's limit in bytes per second, or 0.
	Rate(edge string) int64
	// Connections returns the connections that an enrolled edge keeps alive.
	Connections(edge string) []Caller
	// ForgetDenial ends the Denial of an edge, until it is denied again.
	ForgetDenial(edge string)
	// Describe sets Rights, Denial and User, and MissedCommands from the missed messages of each consumer group.
	Describe(edges []Edge, missed map[string]int64)
}

// Rights are what an enrolled edge may do.
type Rights struct {
	Send    []string `json:"topics"`
	Receive []string `json:"receive"`
	Rate    int64    `json:"rate"` // bytes per second; 0 means no limit
	// SendUnknown means that an older release has recorded the join, and the edge has not connected to this process.
	SendUnknown bool `json:"topics_unknown,omitempty"`
}

// A Denial is what an edge asks for in vain.
type Denial struct {
	What string `json:"what"`
	Fix  string `json:"fix"`
}

// Updated is the response to protocol.UpdateEdges.
type Updated struct {
	Edges    map[string]*Rights `json:"edges"`
	Warnings []string           `json:"warnings,omitempty"`
}

// owns reports whether a peer's requests count as an edge's. Unsigned ones do: the broker has admitted them because
// they are an enrolled edge's, or because it has no users.
func (t *Table) owns(from Peer, id string) bool {
	return from.User == "" || t.o.Access == nil || cmp.Or(t.o.Access.Owner(id), from.User) == from.User
}

// addAccess completes edges. The caller does not hold mu.
func (t *Table) addAccess(edges []Edge, missed map[string]int64) {
	for i := range edges {
		edges[i].Connected = edges[i].Connected && len(t.connections(edges[i].ID)) > 0
		t.manager.Rollouts().describe(&edges[i])
	}
	if t.o.Access == nil {
		return
	}
	t.o.Access.Describe(edges, missed)
	for i := range edges {
		if e := &edges[i]; e.Rights != nil && e.Rights.Rate > 0 {
			reported := e.State == Online && e.Forwarding == "throttled" && !e.BudgetLow
			e.Limited = t.Limiter(e.ID).saturated(reported)
		}
	}
}
