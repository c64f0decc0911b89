package broker

import (
	"errors"

	"github.com/sluicemq/sluice/broker/clients"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// A producer is asked what becomes of a half message. The question has the message in it, and
// to be of a group takes no more than to say so.
type producer struct {
	clients.Conn
	mayHear func(conn *remoting.Conn, topic []byte) bool
}

var errStranger = errors.New("its user may not send to the topic")

// OneWay sends a question about a half message, or fails: then another producer is asked.
func (p producer) OneWay(question *protocol.Command) error {
	topic, _ := question.Fields.Get("topic")
	if relayed, ok := p.Conn.(relayedProducer); ok {
		p.Conn = relayed.Conn
	}
	if conn, ok := p.Conn.(*remoting.Conn); ok && !p.mayHear(conn, topic) {
		return errStranger
	}
	return p.Conn.OneWay(question)
}
