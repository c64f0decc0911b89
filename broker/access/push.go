package access

import (
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// MayHear reports whether a client may be sent a message to a topic that it did not ask for: a
// question about a transaction. It takes the right to send there.
func (c *Control) MayHear(conn *remoting.Conn, topic []byte) bool {
	return c.mayPush(conn, func(g *guard) bool { return g.demand(rights.Topic, topic, rights.Pub, nil) == nil })
}

// MayConsume reports whether a member of a group may be given a message that it did not pull.
func (c *Control) MayConsume(conn *remoting.Conn, group string, topic, properties []byte) bool {
	return c.mayPush(conn, func(g *guard) bool {
		return g.demand(rights.Group, []byte(group), rights.Sub, nil) == nil && g.demand(rights.Topic, topic, rights.Sub, []byte(group)) == nil &&
			(!holdsCopies(topic) || g.demandOrigin(topic, properties, group) == nil)
	})
}

// UserOf returns the user who has signed an admitted request, or "" if it has none or comes from an enrolled edge.
// Where no login is required, nothing has checked the name.
func UserOf(conn *remoting.Conn, req *protocol.Command) string {
	name, _ := req.Fields.Get(signature.AccessKey)
	if len(name) > maxName || EdgeOf(conn) != nil {
		return ""
	}
	return string(name)
}

// NoteRequest records that a client has sent a message to a topic, and waits for a reply.
func NoteRequest(conn *remoting.Conn, topic string) {
	if g, ok := conn.Guard().(*guard); ok {
		if last := g.requested.Load(); last == nil || *last != topic {
			g.requested.Store(new(topic))
		}
	}
}

// MayGetReply reports whether a client may be sent a reply: it must still be allowed to send its last request.
// A reply can also come through a broker that has had no request.
func (c *Control) MayGetReply(conn *remoting.Conn) bool {
	return EdgeOf(conn) != nil || c.mayPush(conn, func(g *guard) bool {
		topic := conn.Guard().(*guard).requested.Load()
		return topic == nil || g.demand(rights.Topic, []byte(*topic), rights.Pub, nil) == nil
	})
}

// mayPush reports whether the credentials of the last request on conn are still valid and, if rules apply to its
// user, whether allowed returns true. An enrolled edge has no user.
func (c *Control) mayPush(conn *remoting.Conn, allowed func(*guard) bool) bool {
	now := c.now.Load()
	if !now.Authentication {
		return EdgeOf(conn) == nil
	}
	of, ok := conn.Guard().(*guard)
	if !ok {
		return false
	}
	last := of.signer.Load()
	if last == nil {
		return false
	}
	u := now.users.Get(last.user.name)
	if u == nil || u.disabled || !u.hasPassword(last.password) {
		return false
	}
	return u.super || !now.Authorization || allowed(&guard{control: c, from: conn.RemoteAddr().Addr(), of: now, user: u})
}
