package commands

import (
	"strconv"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// errNotGiven does not tell an edge what else the log has at an offset.
var errNotGiven = protocol.Errorf(protocol.NoPermission, "an edge can reply only to a request that it was given, and that the broker still has")

// Replies checks the replies of enrolled edges against their requests in the log, so it needs no state of its own.
type Replies struct {
	Access *access.Control
	Spool  *spool.Spool
	Stored func(logOffset int64) (message.Message, error)
	Topic  string // of the cluster's replies
	// WithOrigin returns the properties of an edge's message with an origin that the broker has verified.
	WithOrigin func(conn *remoting.Conn, edge string, properties []byte) []byte
}

// Admit returns an error unless a reply answers a request that its edge may consume. It makes h name that edge.
func (e *Replies) Admit(conn *remoting.Conn, req *protocol.Command, h *protocol.SendMessageRequest) error {
	id := access.EdgeOf(conn)
	request, found := e.requestOf(req)
	if !found || !e.Access.GivesEdge(id, request.Topic, request.Properties) {
		return errNotGiven
	}
	// Clients differ in which value of a repeated property they use, so these two are written again.
	props := message.AppendPropertiesIf(nil, e.WithOrigin(conn, id.Edge, h.Properties), func(name []byte) bool {
		return string(name) != message.PropertyReplyToClient && string(name) != message.PropertyCorrelationID
	})
	for _, name := range []string{message.PropertyReplyToClient, message.PropertyCorrelationID} {
		want, _ := request.Property(name)
		if got, _ := message.Property(h.Properties, name); want == "" || string(got) != want {
			return errNotGiven
		}
		props = message.AppendProperty(props, name, want)
	}
	h.Topic, h.Properties = []byte(e.Topic), message.AppendProperty(props, cargo.PropertyEdge, id.Origin())
	return nil
}

// requestOf returns the message that a reply names. Its queue must confirm it, because a body can look like a record.
func (e *Replies) requestOf(reply *protocol.Command) (m message.Message, found bool) {
	field, _ := reply.Fields.Get(protocol.FieldRequestOffset)
	offset, err := strconv.ParseInt(string(field), 10, 64)
	if err != nil {
		return m, false
	}
	m, err = e.Stored(offset)
	if err != nil {
		return m, false
	}
	entries, err := e.Spool.Entries(e.Spool.LookupQueue([]byte(m.Topic), m.QueueID), m.QueueOffset, 1)
	return m, err == nil && len(entries) == 1 && entries[0].LogOffset == offset
}
