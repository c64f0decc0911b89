package ingest

import (
	"cmp"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// A guard holds the requests of one RocketMQ connection against the settings of its door. It
// belongs to the connection's reader.
type guard struct {
	door     *Door
	client   Client
	password string // that hasher is keyed with
	hasher   *signature.Hasher
}

// Guard makes the guard of a connection, for broker.Options. The table of users has had its say
// before it.
func (d *Door) Guard(conn *remoting.Conn) remoting.Guard {
	g := &guard{door: d, client: ClientOf(conn.Socket())}
	g.client.Tries = access.LoginsOf(conn)
	return g
}

// Admit implements remoting.Guard.
func (g *guard) Admit(req *protocol.Command) *protocol.Error {
	d, r := g.door, g.door.rules.Load()
	if err := d.admitPeer(r, g.client.Peer); err != nil {
		return err
	}
	if d.checksUsers(r) {
		if name, _ := req.Fields.Get(signature.AccessKey); string(name) != g.client.User {
			g.client.User = string(name)
		}
		if err := g.checkSignature(r, req); err != nil {
			g.client.User = "" // anybody can send one, of any length
			return d.deny(err)
		}
	}
	if messages, bytes := load(req); messages > 0 {
		return protocol.AsError(d.pass(r, &g.client, messages, bytes))
	}
	return nil
}

// checkSignature returns why req is not signed by one of the door's own users, or nil.
func (g *guard) checkSignature(r *rules, req *protocol.Command) (err *protocol.Error) {
	name, tries := g.client.User, g.client.Tries
	if name == "" || len(r.Users) == 0 {
		tries = nil
	}
	busy := g.door.o.Access.Failures().Check(tries, name, func() bool {
		err = g.door.admitUser(r, name, func(password string) bool { return r.hashes[name] == nil && g.signedWith(password, req) })
		return err == nil
	})
	return cmp.Or(busy, err)
}

// Observe records the outcome of a request; see remoting.Conn.Observe. Route lookups count as sends do, because
// a producer with a wrong password gets no further.
func (g *guard) Observe(req *protocol.Command, err error) {
	if err != nil && req != nil && req.RequestCode() != protocol.GetRouteInfoByTopic {
		if messages, _ := load(req); messages == 0 {
			return
		}
	}
	g.door.Record(err, func() Attempt {
		c := Client{Addr: g.client.Addr}
		if req == nil {
			return Attempt{Client: c}
		}
		field := func(name string) string {
			value, _ := req.Fields.Get(name)
			return string(value)
		}
		c.User = field(signature.AccessKey)
		group := cmp.Or(field("a"), field("producerGroup")) // the short and the long form of the header
		return Attempt{Client: c, Name: group, Target: cmp.Or(field("b"), field("topic")), Form: cmp.Or(group, "route")}
	})
}

func (g *guard) signedWith(password string, req *protocol.Command) bool {
	if g.hasher == nil || g.password != password {
		g.password, g.hasher = password, signature.NewHasher(password)
	}
	return g.hasher.Matches(req)
}

// load counts the messages that a request sends, and the bytes of their bodies. A batch is known
// by its body: that spares decoding the header, and no header can hide one.
func load(req *protocol.Command) (messages, bytes int64) {
	switch req.RequestCode() {
	case protocol.SendMessage, protocol.SendMessageV2, protocol.SendBatchMessage, protocol.SendReplyMessage, protocol.SendReplyMessageV2:
	default:
		return 0, 0
	}
	if entries, bodies := message.MeasureBatch(req.Body); entries > 0 {
		return int64(entries), int64(bodies)
	}
	return 1, int64(len(req.Body))
}
