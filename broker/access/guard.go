package access

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// A guard decides on the requests of one connection. It belongs to the connection's reader, except
// for its atomic fields.
type guard struct {
	control   *Control
	conn      *remoting.Conn
	signer    atomic.Pointer[signer]          // of the last request that was signed well
	edge      atomic.Pointer[enroll.Identity] // that a gateway has declared
	requested atomic.Pointer[string]          // the topic of the last message that wants a reply
	keptAlive atomic.Bool                     // the edge sends keep-alives, so the connection lasts
	near      atomic.Bool                     // the other end is on this host
	account   func() error                    // checkAccount, which is called at most once
	from      netip.Addr
	denied    func() // may be nil
	logins    *throttle.Client

	unverified bool // a gateway has declared its client without a super user's signature

	of       *state // what all below was found by
	code     protocol.RequestCode
	needs    *rights.Rights // of code
	name     []byte         // that the request before was signed with
	user     *user          // of that name
	verifier verifier       // of user
	body     uint64         // sum of the last one whose names were allowed: heartbeats repeat themselves
}

// A signer is a user as it was when it signed a request, and the password that it used.
type signer struct {
	user     *user
	password string
}

// Guard returns the function that makes the guard of a new connection, for remoting.ServerOptions.
// denied, which may be nil, is called for each request that lacks credentials or permission.
func (c *Control) Guard(denied func()) func(*remoting.Conn) remoting.Guard {
	return func(conn *remoting.Conn) remoting.Guard {
		from := conn.RemoteAddr().Addr()
		g := &guard{control: c, conn: conn, from: from, logins: LoginsOf(conn), denied: denied}
		g.near.Store(otherhosts.IsNear(from, conn.LocalAddr().Addr()))
		g.account = sync.OnceValue(func() error { return checkAccount(conn.Socket()) })
		return g
	}
}

// countDenial counts a request that a handler denies after the connection's guard has admitted it.
func countDenial(conn *remoting.Conn) {
	if g, ok := conn.Guard().(*guard); ok && g.denied != nil {
		g.denied()
	}
}

// Admit implements remoting.Guard.
func (g *guard) Admit(req *protocol.Command) *protocol.Error {
	now := g.control.now.Load()
	if g.of != now {
		g.of, g.user, g.name, g.body = now, nil, g.name[:0], 0
	}
	if code := req.RequestCode(); g.needs == nil || g.code != code {
		g.code, g.needs = code, needsOf(code)
	}
	if id := g.edge.Load(); id != nil {
		return g.admitEdge(id, req)
	}
	if g.code == protocol.DeclareClient {
		return g.declareClient(req)
	}
	if g.unverified && now.Authorization {
		return errUnverifiedGateway
	}
	if !now.Authentication && g.needsNoSignature() {
		g.claimID(req)
		return nil
	}
	err := g.authenticate(req)
	if err == nil {
		err = cmp.Or(g.checkClaim(req), g.authorize(req))
	}
	if err != nil {
		if g.control.refused(g, err); g.denied != nil {
			g.denied()
		}
		return g.control.unlessBehind(g, err)
	}
	g.claimID(req)
	return nil
}

// needsNoSignature decides on the present request while authentication is off.
func (g *guard) needsNoSignature() bool {
	switch {
	case g.needs.Asker != rights.Operators || g.of.UnsignedRemoteOperators:
		return true
	case g.needs.Changes():
		return g.near.Load() && g.account() == nil
	}
	return g.near.Load()
}

// unknown is what a code that nobody described needs.
var unknown = &rights.Rights{Asker: rights.Operators, Needs: []rights.Need{{On: rights.Cluster, Actions: rights.Update}}}

func needsOf(code protocol.RequestCode) *rights.Rights {
	if r, ok := rights.Of(code); ok {
		return r
	}
	return unknown
}

// authenticate finds the user who signed a request.
func (g *guard) authenticate(req *protocol.Command) *protocol.Error {
	name, _ := req.Fields.Get(signature.AccessKey)
	if len(name) == 0 || len(name) > maxName {
		g.name, g.user = g.name[:0], nil
	}
	switch {
	case len(name) > maxName: // anybody can send that: it is neither kept nor logged
		return errcode.Errorf(protocol.NoPermission, errcode.UserRequired, "the access key has %d bytes, no user's name has more than %d", len(name), maxName)
	case len(name) > 0:
	case g.of.Authentication:
		return errcode.Errorf(protocol.NoPermission, errcode.LoginRejected, "requests must be signed here: give the client an access key and its secret key")
	case g.near.Load() && g.needs.Changes():
		return errcode.Errorf(protocol.NoPermission, errcode.UserRequired, "%s: %s", g.code, accountAdvice(g.account()))
	default:
		return errcode.Errorf(protocol.NoPermission, errcode.UserRequired, "%s from %s: operators' requests from other hosts must be signed. "+
			"Use the tool on the server's host, give it the keys of a super user, or set access.unsigned_remote_operators there", g.code, g.from)
	}
	if g.user == nil || !bytes.Equal(g.name, name) {
		u := g.of.users.GetBytes(name)
		if u == nil {
			u = g.of.nobody
		}
		g.name, g.user, g.body = append(g.name[:0], name...), u, 0
		g.verifier = newVerifier(u, g.of.nobody)
	}
	var password string
	var matches bool
	busy := g.control.failures.Check(g.logins, g.user.name, func() bool {
		password, matches = g.verifier.match(req, func() bool { return amongServers(g.code) && g.user.forServers.validAt(g.control.o.Now()) })
		return matches
	})
	switch {
	case busy != nil:
		return busy
	case !matches || g.user == g.of.nobody:
		return errcode.Errorf(protocol.NoPermission, errcode.LoginRejected, "the signature does not fit: there is no user %.64q with this password", name)
	case g.user.disabled:
		return errcode.Errorf(protocol.NoPermission, errcode.LoginRejected, "User:%s is disabled.", name)
	}
	if last := g.signer.Load(); last == nil || last.user != g.user || last.password != password {
		g.signer.Store(&signer{g.user, password})
	}
	return nil
}

// authorize asks the user's rules for everything that the request touches.
func (g *guard) authorize(req *protocol.Command) *protocol.Error {
	if g.user.super || g.of.Authentication && !g.of.Authorization {
		return nil
	}
	group, denied := g.demandAll(g.needs.Needs, func(n *rights.Need) []byte {
		name, _ := req.Fields.Get(n.Field)
		return name
	})
	if denied != nil {
		return denied
	}
	if g.needs.Named == nil {
		return nil
	}
	sum := maphash.Bytes(seed, req.Body) ^ uint64(g.code)
	if sum == g.body {
		return nil
	}
	named, err := g.needs.Named(req.Body)
	if err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "%s: %v", g.code, err)
	}
	for _, n := range named {
		if n.On == rights.Group {
			group = []byte(n.Name)
		}
		if err := g.demand(n.On, []byte(n.Name), n.Actions, group); err != nil {
			return err
		}
	}
	g.body = sum
	return nil
}

// demandAll checks the needs of a request. nameOf returns the topic or group that one is about. group is the first
// that is named; the rest is done on its behalf, so its retry topics need no further right. The route of TBW102 needs
// none either: it only lists the brokers that create a topic for its first message, and that send is checked.
func (g *guard) demandAll(needs []rights.Need, nameOf func(*rights.Need) []byte) (group []byte, denied *protocol.Error) {
	for i := range needs {
		n := &needs[i]
		name := g.control.cluster
		if n.On != rights.Cluster {
			name = nameOf(n)
		}
		if len(name) == 0 && n.Optional || (g.code == protocol.GetRouteInfoByTopic || g.code == protocol.GetTopicConfig) && string(name) == message.TopicAutoCreate {
			continue
		}
		if group == nil && n.On == rights.Group {
			group = name
		}
		actions := n.Actions
		if actions&rights.Pub != 0 && actions != rights.Pub { // a denial of sending must not stop consumers, nor the reverse
			if actions &^= rights.Pub; g.demand(n.On, name, rights.Pub, group) == nil {
				continue
			}
		}
		if err := g.demand(n.On, name, actions, group); err != nil {
			if actions != n.Actions {
				err = errcode.Errorf(err.Code, err.Reason, "%s to consume, or [Pub] to send", err.Remark)
			}
			return nil, err
		}
	}
	return group, nil
}

var seed = maphash.MakeSeed()

// MayRead decides about a message that a request names by its place in the log, whose topic the
// guard could not see. The guard has admitted the request.
func (c *Control) MayRead(conn *remoting.Conn, req *protocol.Command, topic []byte) error {
	return c.mayUse(conn, req, topic, rights.Sub|rights.Get)
}

// MaySendTo is MayRead for a topic that a message goes to beside the one that its request names,
// or instead of it.
func (c *Control) MaySendTo(conn *remoting.Conn, req *protocol.Command, topic []byte) error {
	return c.mayUse(conn, req, topic, rights.Pub)
}

func (c *Control) mayUse(conn *remoting.Conn, req *protocol.Command, topic []byte, actions rights.Actions) error {
	if id := EdgeOf(conn); id != nil {
		if err := c.roleOf(id).demand(rights.Topic, string(topic), actions&^rights.Get); err != nil {
			c.denyEdge(conn, req.RequestCode(), err)
			return err
		}
		return nil
	}
	now := c.now.Load()
	if !now.Authorization {
		return nil
	}
	name, _ := req.Fields.Get(signature.AccessKey)
	g := &guard{control: c, from: conn.RemoteAddr().Addr(), of: now, code: req.RequestCode(), name: name, user: now.users.GetBytes(name)}
	if g.user == nil { // deleted a moment ago
		g.user = now.nobody
	}
	if g.user.super {
		return nil
	}
	if err := g.demand(rights.Topic, topic, actions, groupOf(req, needsOf(g.code))); err != nil {
		c.refused(g, err)
		countDenial(conn)
		return err
	}
	return nil
}

// groupOf is the group that the guard has asked for, nil when it has for none. A field that
// no need names proves nothing.
func groupOf(req *protocol.Command, needs *rights.Rights) []byte {
	for i := range needs.Needs {
		if n := &needs.Needs[i]; n.On == rights.Group {
			group, _ := req.Fields.Get(n.Field)
			return group
		}
	}
	return nil
}

var retryPrefix = []byte(message.RetryPrefix)

// shelters says whether messages of all topics wait in one, until they are due or their
// transaction has ended. The rules about their own topics would not be asked.
func shelters(topic []byte) bool {
	switch string(topic) {
	case message.TopicSchedule, message.TopicWheelTimer, message.TopicTransactionHalf, message.TopicTransactionCheckMax:
		return true
	}
	return false
}

// demand asks for one thing. The retry topics of a group belong to it: whoever may subscribe
// with the group may read and write them.
func (g *guard) demand(on rights.Resource, name []byte, actions rights.Actions, group []byte) *protocol.Error {
	if rest, retry := bytes.CutPrefix(name, retryPrefix); retry && on != rights.Cluster {
		switch topic, popped := poppedTopic(rest, group); {
		case len(group) > 0 && bytes.Equal(rest, group):
			return nil // the group has been asked for
		case popped:
			name = topic
		default:
			on = rights.Group
			name, _, _ = bytes.Cut(rest, []byte("+")) // no group has that character
			if actions&rights.Pub != 0 {
				actions |= rights.Sub
			}
		}
	}
	if on == rights.Topic && actions&rights.Pub == 0 && shelters(name) {
		if err := g.demand(rights.Cluster, g.control.cluster, rights.Get, nil); err != nil {
			return err
		}
	}
	if g.may(on, name, actions) {
		if on == rights.Group {
			return g.checkEdgeGroup(name, actions)
		}
		return nil
	}
	return errcode.Deny(subject(g.user.name), "%s:%.255s from %s, %s needs %v", on, name, g.from, g.code, shownActions(actions))
}

// poppedTopic returns TOPIC if the name of a retry topic, without its prefix, is GROUP_TOPIC or GROUP+TOPIC.
func poppedTopic(name, group []byte) (topic []byte, ok bool) {
	rest, ok := bytes.CutPrefix(name, group)
	if !ok || len(group) == 0 || len(rest) < 2 || rest[0] != '_' && rest[0] != '+' {
		return nil, false
	}
	return rest[1:], true
}

// may returns the verdict of the user's rules.
func (g *guard) may(on rights.Resource, name []byte, actions rights.Actions) bool {
	return g.user.rules.allows(on, name, actions, g.from)
}

// refused logs a refusal, some of them when there are many.
func (c *Control) refused(g *guard, err *protocol.Error) {
	if !c.pace.Allow() {
		c.held.Add(1)
		return
	}
	c.o.Logger.Warn("request refused", "code", g.code, "from", g.from, "user", string(g.name[:min(len(g.name), maxName)]), "reason", err.Remark, "held_back", c.held.Swap(0))
}
