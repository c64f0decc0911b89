package access

import (
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// EnrolledIDs returns the ids that have joined. The channel is closed when the enrollments change.
func (c *Control) EnrolledIDs() (ids map[string]bool, changed <-chan struct{}) {
	ids, changed = map[string]bool{}, c.digest.changes()
	for edge, row := range c.edges.Load().View().All() {
		if len(row.hosts()) > 0 {
			ids[edge] = true
		}
	}
	return ids, changed
}

// FirstJoin returns when the first host has joined under an id, in ms since 1970, or 0.
func (c *Control) FirstJoin(edge string) (first int64) {
	for i, host := range c.edges.Load().View().Get(edge).hosts() {
		if i == 0 || host.Joined < first {
			first = host.Joined
		}
	}
	return first
}

// CommandTopics returns the topics that an edge may receive, of the default one and those that its rights name.
func (c *Control) CommandTopics(edge string) []string {
	rights := fleetAccess{c}.rightsOf(edge)
	if rights == nil {
		return nil
	}
	names := append([]string{enroll.CommandTopic}, rights.Receive...)
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "*") || !c.MayReceive(edge, name) })
}

// HasRun reports whether a sidecar may have reached the core under an id. Those of release f62e4ff leave no mark.
func (c *Control) HasRun(edge string) bool {
	marked := func(host enrollment) bool { return host.Place.Mark != "" || host.reserves() }
	return c.roles.latest(edge) != nil || slices.ContainsFunc(c.edges.Load().View().Get(edge).hosts(), marked)
}
