package access

import (
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/remoting"
)

// The role of an enrolled edge. It may make the requests of a sidecar, under its own id. Their needs in
// protocol/rights are met by its access rules and by the default groups of its downlinks.

const (
	gapTopic = "SLUICE_GAPS"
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
	protocol.GetMaxOffset: true, protocol.SearchOffsetByTimestamp: true, protocol.SendReplyMessageV2: true,
}

// admitEdge decides on a request of an enrolled edge.
func (g *guard) admitEdge(id *enroll.Identity, req *protocol.Command) *protocol.Error {
	err := g.authorizeEdge(id, req)
	// A sidecar looks for a broker with any of its local topics, such as that of a downlink, so these are routine.
	if err != nil && g.code != protocol.GetRouteInfoByTopic && g.code != protocol.GetMaxOffset {
		g.control.denyEdge(g.conn, g.code, err)
	}
	return err
}

func (g *guard) authorizeEdge(id *enroll.Identity, req *protocol.Command) *protocol.Error {
	r := g.control.roleOf(id)
	if !sidecarRequests[g.code] {
		return protocol.Errorf(protocol.NoPermission, "edge %s may not send %s, which no sidecar needs", r.edge, g.code)
	}
	if id.Rescues != "" && (g.code == protocol.PullMessage || g.code == protocol.QueryConsumerOffset || g.code == protocol.UpdateConsumerOffset) {
		return errcode.Deny("edge "+r.edge, "commands: it only delivers the messages of %s", id.Rescues)
	}
	if claimed, ok := claimedEdge(req); ok && string(claimed) != id.Origin() {
		return protocol.Errorf(protocol.NoPermission, "the certificate is that of edge %s, but the request is for edge %.64q", r.edge, claimed)
	}
	switch g.code {
	case protocol.ReportEdge: // its topic is for access rules
		return nil
	case protocol.SendReplyMessageV2:
		if _, named := req.Fields.Get(protocol.FieldRequestOffset); !named {
			return protocol.Errorf(protocol.NoPermission, "edge %s may not send a reply that names no request", r.edge)
		}
		return nil // the broker reads that request, and asks GivesEdge
	case protocol.SendMessageV2, protocol.SendBatchMessage:
		if _, numbered := req.Fields.Get(protocol.FieldSequence); numbered { // the slots are those of users
			return protocol.Errorf(protocol.NoPermission, "edge %s may not number its sends", r.edge)
		}
		if (fleetAccess{g.control}).Rate(r.edge) > 0 { // a sidecar knows by the first word that nothing is stored
			return protocol.Errorf(protocol.SystemBusy, "[REJECTREQUEST] edge %s has a rate, which plain sends would bypass", r.edge)
		}
	case protocol.OpenLanding:
		if _, audit := req.Fields.Get(protocol.FieldFormerCursor); audit { // it finds losses, also in a topic that the edge once had
			return nil
		}
	case protocol.PullMessage:
		r.checkTags(req)
	case protocol.Heartbeat:
		if named, err := g.needs.Named(req.Body); err != nil || len(named) > 0 {
			return protocol.Errorf(protocol.NoPermission, "edge %s may send only heartbeats without consumers", r.edge)
		}
		if _, keeps := req.Fields.Get(protocol.FieldKeepAlive); keeps {
			g.keptAlive.Store(true)
		}
	}
	for _, n := range g.needs.Needs {
		name, _ := req.Fields.Get(n.Field)
		if g.code == protocol.GetRouteInfoByTopic && r.mayLookUp(string(name)) {
			continue
		}
		if err := r.demand(n.On, string(name), n.Actions); err != nil {
			return err
		}
	}
	return nil
}

// mayLookUp reports whether the edge gets a topic's route without a right on it. It then asks a broker, whose denial
// shows in the list of edges.
func (r *edgeRole) mayLookUp(topic string) bool {
	return topic == message.TopicAutoCreate || !isInternal(topic) && !r.isAnothers(topic)
}

// demand checks one need. An edge may see the offsets and the route of each topic that it may use.
func (r *edgeRole) demand(on rights.Resource, name string, actions rights.Actions) *protocol.Error {
	var hint string
	switch send, receive := actions&(rights.Pub|rights.Get) != 0, actions&(rights.Sub|rights.Get) != 0; {
	case on == rights.Group && r.control.groupOwner(name, r.edge) == r.edge:
		r.keepGroup(name)
		return nil
	case on == rights.Topic && (send && r.maySend(name) || receive && r.mayReceive(name)):
		return nil
	case on == rights.Group:
		hint = r.denyGroup(name)
	default:
		hint = r.denyTopic(name, actions)
	}
	return errcode.Deny("edge "+r.edge, "%s:%.255s: %s", on, name, hint)
}

// MayCommand returns an error if an enrolled edge addresses a message to other edges, in a topic that they receive and
// that only * lets it send to.
func MayCommand(conn *remoting.Conn, topic string, properties []byte) error {
	id := EdgeOf(conn)
	if id == nil {
		return nil
	}
	c := conn.Guard().(*guard).control
	tag, _ := message.Property(properties, message.PropertyTags)
	addressed := string(tag) == broadcastTag || len(tag) > 0 && string(tag) != id.Origin() && c.isAddress(topic, string(tag))
	if !addressed || c.roster().received.grant(topic) == nil {
		return nil
	}
	r := c.roleOf(id)
	if by := r.pub.grant(topic); by != nil && by.name != "" {
		return nil
	}
	countDenial(conn)
	return errcode.Deny("edge "+id.Edge, "Topic:%s with the tag %s, which makes it a command for other edges: %s",
		topic, tag, r.denyTopic(strings.Clone(topic), rights.Pub))
}

// GivesEdge reports whether the downlinks of an enrolled edge may fetch a message.
func (c *Control) GivesEdge(id *enroll.Identity, topic string, properties []byte) bool {
	tag, _ := message.Property(properties, message.PropertyTags)
	return id.Rescues == "" && c.roleOf(id).mayReceive(topic) && !c.isForAnother(id.Edge, []byte(topic), tag)
}

var errForAnother = protocol.Errorf(protocol.NoPermission, "the message is for another edge")

// isForAnother reports whether a tag keeps a message of a shared topic from an edge.
func (c *Control) isForAnother(edge string, topic, tag []byte) bool {
	return string(tag) != edge && c.isAddress(string(topic), string(tag)) && string(topic) != enroll.CommandsOf+edge
}

func (c *Control) isAddress(topic, tag string) bool {
	return tag != broadcastTag && c.isReceiver(tag, topic)
}

// Addresses returns the tags that reserve a message of a topic for one enrolled edge.
func (c *Control) Addresses(topic string) (tags []string) {
	for edge := range c.edges.Load().View().All() {
		if c.isAddress(topic, edge) {
			tags = append(tags, edge)
		}
	}
	return tags
}

// AddressOf returns the only one of the Addresses whose messages a group gets from a topic, or "" if it gets all.
func (c *Control) AddressOf(topic, group string) string {
	if edge := c.groupOwner(group, ""); c.isAddress(topic, edge) && topic != enroll.CommandsOf+edge {
		return edge
	}
	return ""
}
