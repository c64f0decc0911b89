package access

import (
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
)

// claimedEdge returns the edge that a request claims to come from, if it is of a kind that names one. A malformed
// request claims "".
func claimedEdge(req *protocol.Command) (edge []byte, claims bool) {
	switch req.RequestCode() {
	case protocol.OpenLanding, protocol.LandMessages, protocol.TallyLanded, protocol.AnnounceEdge:
		edge, _ = req.Fields.Get(fleet.FieldEdge)
		return edge, true
	case protocol.ReportEdge:
		report, _ := fleet.ParseReport(req.Body)
		return []byte(report.Edge), true
	case protocol.GetMaxOffset:
		return req.Fields.Get(fleet.FieldEdge)
	case protocol.Heartbeat:
		return req.Fields.Get(protocol.FieldKeepAlive)
	}
	return nil, false
}

// checkClaim denies all but super users the id of an enrolled edge. Under another user's id, an edge still forwards,
// since it may only have changed its user. The broker marks its messages and rejects its reports.
func (g *guard) checkClaim(req *protocol.Command) *protocol.Error {
	edge, claims := claimedEdge(req)
	switch {
	case !claims || g.user.super:
		return nil
	case g.code == protocol.AnnounceEdge && !g.control.MayActAs(g.conn, string(edge)):
		return errcode.Deny(subject(g.user.name), "the announcements of edge %s", edge)
	case !g.control.Enrolled(string(edge)):
		return nil
	}
	return protocol.Errorf(protocol.NoPermission, "edge %s has enrolled, so its id needs its certificate; join with a token, or choose another edge id", edge)
}

// checkEdgeGroup denies a user the consumption with a group of an enrolled edge, which would take its commands. A
// rule for a longer name than sluice-ID- still counts, since it may be meant for an edge with a longer id.
func (g *guard) checkEdgeGroup(group []byte, actions rights.Actions) *protocol.Error {
	if actions&rights.Sub == 0 || len(group) < len(groupPrefix) || string(group[:len(groupPrefix)]) != groupPrefix {
		return nil
	}
	owner := g.control.groupOwner(string(group), "")
	if owner == "" || g.may(rights.Group, group, actions&^rights.Sub) {
		return nil
	}
	if r := g.user.rules.custom.closest(rights.Group, group, actions, g.from); r != nil && len(r.name) > len(groupPrefix+owner+"-") {
		return nil
	}
	return errcode.Deny(subject(g.user.name), "Group:%.255s, which is of the enrolled edge %s", group, owner)
}
