package broker

import (
	"bytes"
	"strings"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// ownPrefix begins each return address that Sluice has written: those of users, of edges and of downlinks.
const ownPrefix = "SLUICE_"

// addUserToReturnAddress makes the REPLY_TO_CLIENT of a request name its sender's user, and reports whether it changed
// m. Consumers copy that property into the reply, so any broker can tell whose reply it is, without keeping state.
func (a *admission) addUserToReturnAddress(conn *remoting.Conn, req *protocol.Command, m *message.Message) bool {
	if !bytes.Contains(m.Properties, []byte(message.PropertyReplyToClient)) {
		return false
	}
	user := access.UserOf(conn, req)
	id, _ := message.Property(m.Properties, message.PropertyReplyToClient)
	// A consumer that passes a request on keeps its address. A sidecar has registered that of its client as an id.
	if len(id) == 0 || bytes.HasPrefix(id, []byte(ownPrefix)) && !a.clients.Has(user, string(id)) {
		return false
	}
	address := clients.Address(user, string(id))
	if address == string(id) || access.EdgeOf(conn) != nil {
		return false
	}
	others := message.AppendPropertiesIf(nil, m.Properties, func(name []byte) bool { return string(name) != message.PropertyReplyToClient })
	m.Properties = message.AppendProperty(others, message.PropertyReplyToClient, address)
	return true
}

// noteRequester records that the sender of a request waits for a reply, unless it passes on that of another.
func (s *sendStream) noteRequester(req *protocol.Command, topic, address string) {
	user, id := clients.SplitAddress(address)
	if user != access.UserOf(s.conn, req) || strings.HasPrefix(id, edgeClientPrefix) {
		return
	}
	access.NoteRequest(s.conn, topic)
	if address != s.asker {
		s.asker = address
		s.asked(s.conn, address)
	}
}
