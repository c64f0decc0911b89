package access

import (
	"cmp"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// An edge id belongs to the edge that has enrolled with it. Any other belongs to the user of that name, or else to the
// first user who forwards or reports under it. After 'sluice edge forget', it goes to the next such user.

// maxOwnedRows is the size of the table from which users' claims add no row.
const maxOwnedRows = 4 * fleet.MaxEdges

func (a fleetAccess) Owner(edge string) string {
	switch row, namesake := a.edges.Load().View().Get(edge), a.now.Load().users.Get(edge); {
	case row != nil && len(row.Hosts) == 0:
		return row.User
	case row == nil && namesake != nil:
		return namesake.name
	}
	return ""
}

func (a fleetAccess) Adopt(edges []fleet.Edge) error {
	return a.changeEdge("", func(now *edgeView) (edgeChanges, error) {
		change := edgeChanges{}
		for _, e := range edges {
			if now.Get(e.ID) == nil {
				change[e.ID] = &edgeRow{User: e.User}
			}
		}
		return change, nil
	})
}

func (a fleetAccess) Release(edge string) error {
	return a.changeEdge(edge, func(now *edgeView) (edgeChanges, error) {
		change := edgeChanges{}
		if a.Owner(edge) != "" && len(now.Get(edge).hosts()) == 0 {
			change[edge] = &edgeRow{}
		}
		if len(keptGroups(now, edge)) > 0 {
			change[groupsRow+edge] = &edgeRow{}
		}
		return change, nil
	})
}

// claimID gives a free edge id to the user of an admitted request. These requests all need a right on a topic.
func (g *guard) claimID(req *protocol.Command) {
	if g.code != protocol.OpenLanding && g.code != protocol.ReportEdge && g.code != protocol.GetMaxOffset {
		return
	}
	claimed, _ := claimedEdge(req)
	name, _ := req.Fields.Get(signature.AccessKey)
	a, edge, user := fleetAccess{g.control}, string(claimed), string(name)
	if user == "" || edge == "" || a.Owner(edge) != "" || cmp.Or(cargo.CheckEdge(edge), checkText(user)) != nil {
		return
	}
	_ = a.changeEdge(edge, func(now *edgeView) (edgeChanges, error) { // the next request tries again
		if row := now.Get(edge); len(row.hosts()) > 0 || row != nil && row.User != "" || row == nil && now.Len() >= maxOwnedRows {
			return nil, nil
		}
		return edgeChanges{edge: {User: user}}, nil
	})
}

// MayActAs reports whether a message that came over a connection may name an edge as its origin.
func (c *Control) MayActAs(conn *remoting.Conn, edge string) bool {
	owner := fleetAccess{c}.Owner(edge)
	if owner == "" && !c.Enrolled(edge) {
		return true
	}
	if id := EdgeOf(conn); id != nil {
		return id.Origin() == edge
	}
	u := signerOf(conn)
	return u != nil && (u.super || u.name == owner) || !c.Authenticates()
}
