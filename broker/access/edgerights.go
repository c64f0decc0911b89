package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
)

// Rights belong to an edge's id. A new host sets only the lists of topics that its enroll.Keeps does not name.

// applyToken lets a new token's topics replace those of the row. Its host is the first.
func (r *edgeRow) applyToken(keeps enroll.Keeps) {
	if !keeps.Send {
		r.Send = nil
	}
	if !keeps.Receive {
		r.Receive = nil
	}
	r.keepTopics()
}

// keepTopics copies the lists that the latest host keeps from the earlier hosts into the row, where they override
// its certificate. It also completes a merge with a master that did not know those hosts. The latest join is first.
func (r *edgeRow) keepTopics() {
	if r.Send == nil {
		r.Send = keptTopics(r.Hosts, func(e enrollment) (string, bool) { return e.Send, e.Keeps.Send })
		if r.Send != nil && len(*r.Send) == 0 { // see reserves: the topics are unknown, not empty
			r.Send = nil
		}
	}
	if r.Receive == nil {
		r.Receive = keptTopics(r.Hosts, func(e enrollment) (string, bool) { return e.Receive, e.Keeps.Receive })
	}
}

// keptTopics returns the list of the latest host that has set it, or else of the id's first host. It returns nil if
// that is the list in the latest host's certificate.
func keptTopics(hosts []enrollment, listOf func(enrollment) (topics string, keeps bool)) *topicList {
	var lists []string
	for _, host := range hosts {
		if host.Token == unknownHosts {
			continue
		}
		topics, keeps := listOf(host)
		lists = append(lists, topics)
		if !keeps {
			break
		}
	}
	if len(lists) == 0 || lists[len(lists)-1] == lists[0] {
		return nil
	}
	return new(topicList(strings.Fields(lists[len(lists)-1])))
}

// preview returns the warnings about a join with the topics of an update: how it changes the rights of its id, and
// what it means for other edges.
func (a fleetAccess) preview(u *enroll.Update) (warnings []string) {
	edge := u.Edges[0]
	send, receive := u.Topics(edge)
	if now := a.rightsOf(edge); now != nil && u.Keeps != nil {
		row := a.edges.Load().View().Get(edge)
		switch {
		case u.Keeps.Send && row.Send == nil && row.currentHost().reserves():
			warnings = append(warnings, fmt.Sprintf("the core has no record of the topics that edge %s may send to, so the new host may send to *; give --send", edge))
		case u.Keeps.Send:
			send = now.Send
		}
		if u.Keeps.Receive {
			receive = now.Receive
		}
		changed := func(flag string, from, to []string) {
			if !slices.Equal(union(from, nil), union(to, nil)) {
				warnings = append(warnings, fmt.Sprintf("the token changes the rights of edge %s from%s to%s",
					edge, enroll.TopicsFlag(flag, edge, from), enroll.TopicsFlag(flag, edge, to)))
			}
		}
		if !now.SendUnknown {
			changed("send", now.Send, send)
		}
		changed("consume", now.Receive, receive)
	}
	return append(warnings, a.conflicts(newRole(a.Control, edge, send, receive))...)
}
