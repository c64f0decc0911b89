package access

import (
	"cmp"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/enroll"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/rights"
)

// The role of an enrolled edge. It may make the requests of a sidecar, under its own id. Their needs in
// protocol/rights are met by the topics of its certificate and by the default groups of its downlinks.

const (
	gapTopic   = "SLUICE_GAPS"
	probeTopic = "SLUICE_PROBE" // has no route; a sidecar asks for it to test a name server
	// broadcastTag reaches every edge, even if one has chosen it as its id.
	broadcastTag = "all"
)

// sidecarRequests are the requests that a sidecar makes of a Sluice core.
var sidecarRequests = map[protocol.RequestCode]bool{
	// Finding brokers, keep-alives, and registering for replies.
	protocol.GetRouteInfoByTopic: true, protocol.GetBrokerClusterInfo: true, protocol.Heartbeat: true,
	// Forwarding, audits and reconcile.
	protocol.OpenLanding: true, protocol.LandMessages: true, protocol.TallyLanded: true,
	// Plain sends and their audits, for ten minutes after Apache's broker has had the address.
	protocol.SendMessageV2: true, protocol.SendBatchMessage: true, protocol.GetTopicStatsInfo: true,
	// Reports, and the search for clones.
	protocol.ReportEdge: true, protocol.AnnounceEdge: true,
	// Downlinks.
	protocol.PullMessage: true, protocol.QueryConsumerOffset: true, protocol.UpdateConsumerOffset: true,
	protocol.GetMaxOffset: true, protocol.SearchOffsetByTimestamp: true,
}

// admitEdge decides on a request of an enrolled edge.
func (g *guard) admitEdge(id *enroll.Identity, req *protocol.Command) *protocol.Error {
	err := g.authorizeEdge(edgeRole{id, g.control}, req)
	// A sidecar looks for a broker with any of its local topics, such as that of a downlink, so these are routine.
	if err != nil && g.code != protocol.GetRouteInfoByTopic && g.code != protocol.GetMaxOffset {
		g.control.denyEdge(g.conn, g.code, err)
	}
	return err
}

func (g *guard) authorizeEdge(r edgeRole, req *protocol.Command) *protocol.Error {
	if !sidecarRequests[g.code] {
		return protocol.Errorf(protocol.NoPermission, "edge %s may not send %s, which no sidecar needs", r.Edge, g.code)
	}
	if claimed, ok := claimedEdge(req); ok && string(claimed) != r.Origin() {
		return protocol.Errorf(protocol.NoPermission, "the certificate is that of edge %s, but the request is for edge %.64q", r.Edge, claimed)
	}
	switch g.code {
	case protocol.ReportEdge: // its topic is for access rules
		return nil
	case protocol.SendMessageV2, protocol.SendBatchMessage:
		if _, numbered := req.Fields.Get(protocol.FieldSequence); numbered { // the slots are those of users
			return protocol.Errorf(protocol.NoPermission, "edge %s may not number its sends", r.Edge)
		}
	case protocol.Heartbeat:
		if named, err := g.needs.Named(req.Body); err != nil || len(named) > 0 {
			return protocol.Errorf(protocol.NoPermission, "edge %s may send only heartbeats without consumers", r.Edge)
		}
	}
	for _, n := range g.needs.Needs {
		name, _ := req.Fields.Get(n.Field)
		if g.code == protocol.GetRouteInfoByTopic && (string(name) == message.TopicAutoCreate || string(name) == probeTopic) {
			continue
		}
		if err := r.demand(n.On, string(name), n.Actions); err != nil {
			return err
		}
	}
	return nil
}

// An edgeRole decides on the topics and groups of one edge.
type edgeRole struct {
	*enroll.Identity
	control *Control
}

// demand checks one need. An edge may see the offsets and the route of each topic that it may use.
func (r edgeRole) demand(on rights.Resource, name string, actions rights.Actions) *protocol.Error {
	var hint string
	switch send, receive := actions&(rights.Pub|rights.Get) != 0, actions&(rights.Sub|rights.Get) != 0; {
	case on == rights.Group && r.control.groupOwner(name, r.Edge) == r.Edge,
		on == rights.Topic && (send && r.maySend(name) || receive && r.mayReceive(name)):
		return nil
	case on == rights.Group:
		hint = "its downlinks must have their default groups, and none that begins like a longer edge id's; remove 'group', or rename the downlink"
	default:
		hint = r.topicHint(name)
	}
	// A sidecar tells a missing permission from a rejected login by these words.
	return protocol.Errorf(protocol.NoPermission, "edge %s has no permission to access %s:%.255s: %s", r.Edge, on, name, hint)
}

func (r edgeRole) topicHint(topic string) string {
	list := func(patterns []string) string { return cmp.Or(strings.Join(patterns, ","), "nothing") }
	hint := "its token lets it send to " + list(r.Send) + " and receive " + list(r.Receive)
	if r.isReserved(topic) {
		hint += ", and * covers neither system topics nor those of downlinks"
	}
	return hint + "; join again with a token for --id " + r.Edge + " that names the topic"
}

func (r edgeRole) maySend(topic string) bool {
	return topic == gapTopic || topic == message.TopicTrace || allowsTopic(r.Send, topic, r.isReserved)
}

func (r edgeRole) mayReceive(topic string) bool {
	if other, ok := strings.CutPrefix(topic, enroll.CommandsOf); ok && other != r.Edge && r.control.Enrolled(other) {
		return slices.Contains(r.Receive, topic)
	}
	return allowsTopic(r.Receive, topic, isInternal)
}

// isReserved reports whether a wildcard does not let an edge send to a topic: edges must not command each other.
func (r edgeRole) isReserved(topic string) bool {
	return isInternal(topic) || r.control.roster().isDownlinked(topic) ||
		slices.ContainsFunc(r.Receive, func(p string) bool { return p != "*" && matches(p, topic) })
}

// isInternal reports whether a topic is the broker's own, or has the messages of other topics and edges.
func isInternal(topic string) bool {
	return message.IsSystemTopic(topic) || topic == gapTopic ||
		strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DeadLetterPrefix)
}

// allowsTopic reports whether one of the patterns allows a topic. A reserved topic needs a pattern that is meant for
// such topics: "commands-*" allows commands-7, but "*" and "c*" do not.
func allowsTopic(patterns []string, topic string, reserved func(topic string) bool) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		return p == topic || matches(p, topic) && (!reserved(topic) || reserved(strings.TrimSuffix(p, "*")))
	})
}

func matches(pattern, topic string) bool {
	prefix, wildcard := strings.CutSuffix(pattern, "*")
	return topic == pattern || wildcard && strings.HasPrefix(topic, prefix)
}

var errForAnother = protocol.Errorf(protocol.NoPermission, "the message is for another edge")

// mayDeliver rejects a message in a shared topic whose tag is the id of another enrolled edge. That is routine, so
// it is neither counted nor logged.
func (r edgeRole) mayDeliver(topic, properties []byte) *protocol.Error {
	tag, tagged := message.Property(properties, message.PropertyTags)
	if tagged && string(tag) != r.Edge && r.control.isAddress(string(tag)) && string(topic) != enroll.CommandsOf+r.Edge {
		return errForAnother
	}
	return nil
}

func (c *Control) isAddress(tag string) bool { return tag != broadcastTag && c.Enrolled(tag) }

// Addresses returns the tags that reserve a message for one enrolled edge.
func (c *Control) Addresses() (tags []string) {
	for edge := range c.edges.Load().View().All() {
		if c.isAddress(edge) {
			tags = append(tags, edge)
		}
	}
	return tags
}

// AddressOf returns the only one of the Addresses whose messages a group gets from a topic, or "" if it gets all.
func (c *Control) AddressOf(topic, group string) string {
	if edge := c.groupOwner(group, ""); c.isAddress(edge) && topic != enroll.CommandsOf+edge {
		return edge
	}
	return ""
}
