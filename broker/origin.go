package broker

import (
	"strings"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/props/origin"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

const (
	propertyOrigin = origin.Property
	// unverified precedes the id of an edge in a message that did not come from its owner. Such a message is
	// not rejected, because consumers republish messages with their properties, and sidecars relay those of others.
	unverified = "unverified:"

	// edgeClientPrefix begins the ids of the clients behind enrolled edges. Each edge thus has its own ids, and
	// gets only the replies to its own requests.
	edgeClientPrefix = "SLUICE_EDGE:"
	// edgeGroup is the producer group of those clients. In another, they would be asked about its transactions.
	edgeGroup = "SLUICE_SIDECAR"
)

func edgeClientID(edge, clientID string) string { return edgeClientPrefix + edge + "/" + clientID }

// errNotOfEdges rejects what would reach beyond a message's topic. A recall names a delayed message of any topic,
// and a half message is passed to any producer group.
var errNotOfEdges = illegal("an enrolled edge can send neither recalls (%s) nor half messages", message.PropertyTimerDeleteUniqueKey)

// verifyOrigin makes the properties of m name only an origin that conn has proved, and updates t. landed says that
// the caller appends the edge's id itself. It allocates only for messages that name an edge or ask for a reply.
func (a *admission) verifyOrigin(conn *remoting.Conn, m *message.Message, t *traits, landed bool) error {
	switch id := access.EdgeOf(conn); {
	case id == nil:
		if !t.forwarded && !t.relayed || isGroupTopic(m.Topic) || !a.namesAnother(conn, m.Properties) {
			return nil
		}
		m.Properties = a.withOrigin(conn, "", m.Properties)
	case t.recall || t.half:
		return errNotOfEdges
	case !landed:
		m.Properties = message.AppendProperty(a.withOrigin(conn, id.Edge, m.Properties), cargo.PropertyEdge, id.Origin())
	case t.forwarded || t.relayed || t.asker != nil:
		m.Properties = a.withOrigin(conn, id.Edge, m.Properties)
	default:
		return nil
	}
	t.scan(m.SysFlag, m.Properties)
	return nil
}

// originFor returns an edge's id as a message from conn may have it.
func (a *admission) originFor(conn *remoting.Conn, edge string) string {
	if a.access.MayActAs(conn, edge) {
		return edge
	}
	return unverified + edge
}

// namesAnother reports whether properties name an edge for which conn may not act.
func (a *admission) namesAnother(conn *remoting.Conn, props []byte) (found bool) {
	message.EachProperty(props, func(name, value []byte) bool {
		found = (string(name) == cargo.PropertyEdge || string(name) == propertyOrigin) && !a.access.MayActAs(conn, string(value))
		return !found
	})
	return found
}

// withOrigin returns a copy of props for verifyOrigin. edge is that of conn, or "".
func (a *admission) withOrigin(conn *remoting.Conn, edge string, props []byte) (verified []byte) {
	message.EachProperty(props, func(n, v []byte) bool {
		name, value := string(n), string(v)
		switch {
		case name == cargo.PropertyMark, name == cargo.PropertyEdge && edge != "":
			return true
		case name == cargo.PropertyEdge, name == propertyOrigin:
			value = a.originFor(conn, value)
		case name == message.PropertyReplyToClient && edge != "":
			value = edgeClientID(edge, value)
		}
		verified = message.AppendProperty(verified, name, value)
		return true
	})
	return verified
}

// confineHeartbeat gives the client of an enrolled edge its id and group, and keeps others from such an id.
func confineHeartbeat(conn *remoting.Conn, beat *protocol.HeartbeatData) error {
	if id := access.EdgeOf(conn); id != nil {
		beat.ClientID = edgeClientID(id.Edge, beat.ClientID)
		for i := range beat.ProducerDataSet {
			beat.ProducerDataSet[i].GroupName = edgeGroup
		}
	} else if strings.HasPrefix(beat.ClientID, edgeClientPrefix) {
		return protocol.Errorf(protocol.NoPermission, "client ids that begin with %s are reserved for enrolled edges", edgeClientPrefix)
	}
	return nil
}
