package access

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// updateEdges serves protocol.UpdateEdges.
func (a fleetAccess) updateEdges(_ context.Context, conn *remoting.Conn, cmd *protocol.Command) (*protocol.Command, error) {
	var u enroll.Update
	if err := cmp.Or(json.Unmarshal(cmd.Body, &u), u.Check()); err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	result := fleet.Updated{Edges: map[string]*fleet.Rights{}}
	if u.Preview {
		if u.Token != nil {
			a.RecordRequest(conn, cmd, "token created", u.Token.ID, tokenTerms(&u))
		}
		result.Warnings = a.preview(&u)
		return protocol.NewJSONResponse(nil, &result)
	}
	var edges []string
	err := a.changeEdge("", func(now *edgeView) (edgeChanges, error) {
		change := updated(now, &u)
		edges = slices.Sorted(maps.Keys(change))
		return change, nil
	})
	if err != nil {
		return nil, err
	}
	for _, edge := range edges {
		result.Edges[edge] = a.rightsOf(edge)
	}
	if len(edges) > 0 && (u.Send != nil || u.Receive != nil) { // one edge stands for all that got these topics
		result.Warnings = a.conflicts(a.listedRole(edges[0]))
	}
	if len(edges) > 0 {
		a.RecordRequest(conn, cmd, "edges updated", strings.Join(u.Edges, ","), fmt.Sprintf("matches %d%s", len(edges), updateTerms(&u)))
	}
	return protocol.NewJSONResponse(nil, &result)
}

// updated returns the new rows of the edges that an update selects.
func updated(now *edgeView, u *enroll.Update) edgeChanges {
	change := edgeChanges{}
	for edge, old := range now.All() {
		selects := func(pattern string) bool {
			matches, _ := path.Match(pattern, edge) // a malformed pattern selects nothing
			return matches
		}
		if len(old.hosts()) == 0 || !slices.ContainsFunc(u.Edges, selects) {
			continue
		}
		row := *old
		send, receive := u.Topics(edge)
		row.Send, row.Receive, row.Rate = row.Send.replacedBy(send), row.Receive.replacedBy(receive), *cmp.Or(u.Rate, &row.Rate)
		row.Received = union(row.Received, receive)
		change[edge] = &row
	}
	return change
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// inheritUpdates gives the row of a host that is admitted under a new id what updates have set for the edge that it was.
func inheritUpdates(row *edgeRow, now *edgeView, req *enroll.AdmissionRequest) {
	if req.Applicant.Joining || len(now.Get(req.Admit.Edge).hosts()) > 0 {
		return
	}
	former := now.Get(req.Applicant.Identity.Edge).withoutHosts()
	send, receive := req.Applicant.TopicsFor(req.Admit.Edge, former.Send.or(nil), former.Receive.or(nil))
	row.Send, row.Rate = former.Send.replacedBy(send), former.Rate
	row.Receive, row.Received = former.Receive.replacedBy(receive), union(row.Received, receive)
}

// listedRole returns the role of an enrolled edge that need not be connected. Unknown topics count as the default.
func (a fleetAccess) listedRole(edge string) *edgeRole {
	granted := a.rightsOf(edge)
	if granted.SendUnknown {
		granted.Send = []string{"*"}
	}
	return newRole(a.Control, edge, granted.Send, granted.Receive)
}

// conflicts returns the first few warnings about a role and those of the other edges.
func (a fleetAccess) conflicts(r *edgeRole) (warnings []string) {
	const shown = 3
	own := enroll.CommandsOf + r.edge
	for edge, row := range a.edges.Load().View().All() {
		if edge == r.edge || len(row.hosts()) == 0 || a.Revoked(edge) {
			continue
		}
		other := a.listedRole(edge)
		warnings = append(warnings, other.canCommand(r)...)
		warnings = append(warnings, r.canCommand(other)...)
		if by := other.sub.grant(own); by != nil && by.prefix && r.sub.grant(own) != nil && r.edge != enroll.AnyEdge {
			warnings = append(warnings, fmt.Sprintf("the wildcard of edge %s does not cover %s once edge %s receives it. If it needs the topic, run: %s",
				edge, own, r.edge, other.updateCommand(nil, []string{own})))
		}
	}
	slices.Sort(warnings)
	if len(warnings) > shown {
		return append(warnings[:shown], fmt.Sprintf("%d more like these; a pattern such as 'shop-*' updates many edges", len(warnings)-shown))
	}
	return warnings
}

// canCommand returns a warning for each topic that another edge receives, and that r may send to by a wider rule. The
// core cannot tell whether such a topic has commands, or data that the other edge collects.
func (r *edgeRole) canCommand(other *edgeRole) (warnings []string) {
	for _, text := range other.receive {
		received := topicRule(text)
		topic := received.name
		if received.deny || topic == "" || !r.maySend(topic) || r.pub.grant(topic).name == topic || r.isReserved(topic) ||
			r.isCounterpart(topic, func(edge string) bool { return edge == other.edge }) {
			continue
		}
		warnings = append(warnings, fmt.Sprintf("edge %s may send to %s, which edge %s receives. If that topic has commands, run: %s",
			r.edge, text, other.edge, r.updateCommand([]string{enroll.Except + text}, nil)))
	}
	return warnings
}
