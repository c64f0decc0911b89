package access

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// fleetAccess is the part of a Control that serves the list of edges and its operators.
type fleetAccess struct{ *Control }

// Fleet returns what a broker's list of edges needs.
func (c *Control) Fleet() fleet.Access { return fleetAccess{c} }

func (a fleetAccess) Rate(edge string) int64 {
	return a.edges.Load().View().Get(edge).withoutHosts().Rate
}

func (a fleetAccess) Connections(edge string) (callers []fleet.Caller) {
	for _, conn := range a.edgeConns.matching(edge, func(*enroll.Identity) bool { return true }) {
		if g, ok := conn.Guard().(*guard); ok && g.keptAlive.Load() {
			callers = append(callers, conn.Call)
		}
	}
	return callers
}

// rightsOf returns nil for an edge that has not enrolled.
func (a fleetAccess) rightsOf(edge string) *fleet.Rights {
	row := a.edges.Load().View().Get(edge)
	if len(row.hosts()) == 0 {
		return nil
	}
	host := row.currentHost()
	var send []string
	if host.Send != "" {
		send = strings.Fields(host.Send)
	} else if r := a.roles.latest(edge); r != nil {
		send = r.send
	}
	return &fleet.Rights{
		Send: row.Send.or(send), Receive: row.Receive.or(strings.Fields(host.Receive)), Rate: row.Rate,
		SendUnknown: row.Send == nil && send == nil,
	}
}

func (a fleetAccess) Describe(edges []fleet.Edge, missed map[string]int64) {
	byID, dotted := make(map[string]*fleet.Edge, len(edges)), dottedIDs{}
	for i := range edges {
		e := &edges[i]
		byID[e.ID] = e
		dotted.add(e.ID)
		e.Rights, e.User = a.rightsOf(e.ID), cmp.Or(a.Owner(e.ID), e.User)
		if r := a.roles.latest(e.ID); r != nil && e.Rights != nil && slices.Equal(r.send, e.Rights.Send) && slices.Equal(r.receive, e.Rights.Receive) {
			e.Denial = r.denials.current()
		}
	}
	known := func(edge string) bool { return byID[edge] != nil || a.Enrolled(edge) }
	for group, messages := range missed {
		if e := byID[a.groupOwnerAmong(known, dotted, group, "")]; e != nil {
			e.MissedCommands += messages
		}
	}
}

// HasEnrollments reports whether any edge has joined.
func (c *Control) HasEnrollments() bool {
	for _, row := range c.edges.Load().View().All() {
		if len(row.hosts()) > 0 {
			return true
		}
	}
	return false
}

// GroupOwners returns a function that tells which of some edges has a group as the default of a downlink, or "".
func (c *Control) GroupOwners(edges iter.Seq[string]) func(group string) string {
	known, dotted := map[string]bool{}, dottedIDs{}
	for edge := range edges {
		known[edge] = true
		dotted.add(edge)
	}
	return func(group string) string {
		return c.groupOwnerAmong(func(edge string) bool { return known[edge] }, dotted, group, "")
	}
}
