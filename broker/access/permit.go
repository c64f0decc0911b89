package access

import (
	"bytes"
	"cmp"
	"net/netip"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// A Permit decides which messages the sender of an admitted request gets. The zero Permit allows all.
type Permit struct {
	control *Control
	conn    *remoting.Conn // nil unless the request came by remoting
	from    netip.Addr
	of      *state
	user    *user     // nil if the request names none that exists
	edge    *edgeRole // nil unless an enrolled edge has sent the request
	code    protocol.RequestCode
	group   string // on which the sender has a right, or ""
}

// Permit returns the Permit of a request that the guard of conn has admitted. group is the consumer group that
// the guard has checked, or "". It does not allocate.
func (c *Control) Permit(conn *remoting.Conn, req *protocol.Command, group string) Permit {
	p := Permit{control: c, conn: conn, from: conn.RemoteAddr().Addr(), of: c.now.Load(), code: req.RequestCode(), group: group}
	if id := EdgeOf(conn); id != nil {
		p.edge = c.roleOf(id)
	}
	if p.edge != nil || !p.of.Authentication {
		return p
	}
	name, _ := req.Fields.Get(signature.AccessKey)
	if p.user = signerOf(conn); p.user == nil || p.user.name != string(name) { // users can share a connection
		p.user = p.of.users.GetBytes(name)
	}
	return p
}

// PermitOf is Permit for a user who has passed SignIn.
func (c *Control) PermitOf(user string, from netip.Addr, group string) Permit {
	now := c.now.Load()
	return Permit{control: c, from: from, of: now, user: now.users.Get(user), code: protocol.PullMessage, group: group}
}

// signerOf returns the user of the last request on conn that had a valid signature, as it was then, or nil.
func signerOf(conn *remoting.Conn) *user {
	if g, ok := conn.Guard().(*guard); ok {
		if last := g.signer.Load(); last != nil {
			return last.user
		}
	}
	return nil
}

// Outdated reports whether the user, its rules or the settings have changed since the request was admitted. A
// request that has waited must then get no message, so that its client asks again and is checked again.
func (p *Permit) Outdated() bool {
	if p.control == nil {
		return false
	}
	now := p.control.now.Load()
	return now.Authentication != p.of.Authentication || now.Authorization != p.of.Authorization ||
		p.user != nil && now.users.Get(p.user.name) != p.user || p.edge != nil && p.edge != p.control.roleOf(EdgeOf(p.conn))
}

// restricted reports whether rules apply to the sender.
func (p *Permit) restricted() bool {
	return p.control != nil && p.of.Authentication && p.of.Authorization && (p.user == nil || !p.user.super)
}

// Selective reports whether MayDeliver can reject a message of a topic that the sender may read.
func (p *Permit) Selective(topic string) bool {
	return p.edge != nil || p.restricted() && holdsCopies([]byte(topic))
}

// MayDeliver returns why the sender must not get a message of a topic that it may read, or nil. A retry, a dead
// letter and a waiting message also need a right on the topic that they come from.
func (p *Permit) MayDeliver(topic, properties []byte) *protocol.Error {
	if p.edge != nil {
		if tag, _ := message.Property(properties, message.PropertyTags); p.control.isForAnother(p.edge.edge, topic, tag) {
			return errForAnother // routine, so it is neither counted nor logged
		}
		return nil
	}
	if !p.restricted() || !holdsCopies(topic) {
		return nil
	}
	g := p.guard()
	err := g.demandOrigin(topic, properties, p.group)
	if err != nil {
		p.control.refused(&g, err)
	}
	return err
}

// guard returns a guard for one decision.
func (p *Permit) guard() guard {
	u := cmp.Or(p.user, p.of.nobody)
	return guard{control: p.control, from: p.from, of: p.of, code: p.code, user: u, name: []byte(u.name)}
}

// reading are the actions of which either gives messages.
const reading = rights.Sub | rights.Get

// holdsCopies reports whether a topic's messages come from other topics.
func holdsCopies(topic []byte) bool {
	return bytes.HasPrefix(topic, retryPrefix) || bytes.HasPrefix(topic, []byte(message.DeadLetterPrefix)) || shelters(topic)
}

// demandOrigin checks the right to read the topic from which a message of a retry, dead-letter or system topic
// comes. The name of a retry topic proves nothing: %RETRY%shop_orders has the retries of the group shop_orders,
// and those of the group shop that pops the topic orders.
func (g *guard) demandOrigin(topic, properties []byte, group string) *protocol.Error {
	if shelters(topic) {
		topic, _ = message.Property(properties, message.PropertyRealTopic)
		if err := g.demand(rights.Topic, topic, reading, nil); err != nil || !holdsCopies(topic) {
			return err
		}
	}
	if origin, ok := message.Property(properties, message.PropertyRetryTopic); ok {
		return g.demandRetried(origin, topic, reading)
	}
	rest, retry := bytes.CutPrefix(topic, retryPrefix)
	if _, popped := message.Property(properties, message.PropertyFirstPopTime); !popped || !retry {
		return g.demand(rights.Topic, topic, reading, nil) // it was sent to this topic
	}
	// Apache's broker leaves the origin of a popped message to the name of its retry topic.
	if origin, ok := poppedTopic(rest, []byte(group)); ok {
		return g.demand(rights.Topic, origin, reading, nil)
	}
	return errcode.Deny(subject(g.user.name), "Topic:%.255s, except with the group that pops it", topic)
}

// demandRetried checks a right on the topic in the RETRY_TOPIC of a message in a retry or dead-letter topic.
// Java's orderly consumers leave out the namespace, which is then that of their group.
func (g *guard) demandRetried(origin, topic []byte, actions rights.Actions) *protocol.Error {
	err := g.demand(rights.Topic, origin, actions, nil)
	if err == nil || bytes.ContainsRune(origin, '%') {
		return err
	}
	group := bytes.TrimPrefix(bytes.TrimPrefix(topic, retryPrefix), []byte(message.DeadLetterPrefix))
	if end := bytes.IndexByte(group, '%') + 1; end > 1 && g.may(rights.Topic, append(group[:end:end], origin...), actions) {
		return nil
	}
	return err
}

// Filter narrows wanted, which may be nil, to the messages of a topic that MayDeliver allows. It calls skipped,
// unless that is nil, for each other message. The Filter must be the outermost one.
func (p *Permit) Filter(topic string, wanted spool.Filter, skipped func(properties []byte, why *protocol.Error)) spool.Filter {
	if !p.Selective(topic) {
		return wanted
	}
	return &permitFilter{*p, wanted, skipped}
}

type permitFilter struct {
	permit  Permit
	wanted  spool.Filter // may be nil
	skipped func(properties []byte, why *protocol.Error)
}

// MatchTags implements spool.Filter.
func (f *permitFilter) MatchTags(code int64) bool { return f.wanted == nil || f.wanted.MatchTags(code) }

// MatchProperties implements spool.Filter.
func (f *permitFilter) MatchProperties(properties []byte) bool {
	return f.wanted == nil || f.wanted.MatchProperties(properties)
}

// MatchRecord implements spool.RecordFilter.
func (f *permitFilter) MatchRecord(v message.View) bool {
	if wanted, ok := f.wanted.(spool.RecordFilter); ok && !wanted.MatchRecord(v) {
		return false
	}
	err := f.permit.MayDeliver(v.Topic(), v.Properties())
	if err != nil && f.skipped != nil {
		f.skipped(v.Properties(), err)
	}
	return err == nil
}

// MayReadMessage is MayRead and Permit.MayDeliver for a message that a request names by its place in the log.
func (c *Control) MayReadMessage(conn *remoting.Conn, req *protocol.Command, topic, properties []byte) error {
	if err := c.MayRead(conn, req, topic); err != nil {
		return err
	}
	p := c.Permit(conn, req, string(groupOf(req, needsOf(req.RequestCode()))))
	if err := p.MayDeliver(topic, properties); err != nil {
		countDenial(conn)
		return err
	}
	return nil
}

// MayClaimOrigin returns an error if a message that is sent to a retry or dead-letter topic claims to come from a
// topic that its sender may neither read nor send to. Consumers would get it as a message of that topic.
func (c *Control) MayClaimOrigin(conn *remoting.Conn, req *protocol.Command, topic, properties []byte) error {
	p := c.Permit(conn, req, "")
	if !p.restricted() || !holdsCopies(topic) {
		return nil
	}
	g := p.guard()
	var err *protocol.Error
	if origin, ok := message.Property(properties, message.PropertyRetryTopic); ok {
		err = g.demandRetried(origin, topic, rights.Pub|rights.Sub)
	} else if _, popped := message.Property(properties, message.PropertyFirstPopTime); popped {
		err = protocol.Errorf(protocol.NoPermission, "a message with %s needs %s", message.PropertyFirstPopTime, message.PropertyRetryTopic)
	}
	if err == nil {
		return nil
	}
	c.refused(&g, err)
	countDenial(conn)
	return err
}
