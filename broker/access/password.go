package access

import (
	"cmp"
	"net/netip"

	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/remoting"
)

// Authenticates reports whether every client must prove that it is a user.
func (c *Control) Authenticates() bool { return c.now.Load().Authentication }

// Failures returns the table with which all listeners slow down failed logins of users. A nil *Control has none.
func (c *Control) Failures() *throttle.Table {
	if c == nil {
		return nil
	}
	return &c.failures
}

// LoginsOf returns a throttle.Client for a guard of a new connection. It is nil if a front end in this process has
// checked the connection's credentials or declares its client, which must not wait for other clients of loopback.
func LoginsOf(conn *remoting.Conn) *throttle.Client {
	if _, own := conn.Socket().(interface{ InProcess() }); own {
		return nil
	}
	return throttle.NewClient(conn.Context(), conn.RemoteAddr().Addr())
}

// SignInThrottled is SignIn for credentials that have just come over a connection. It may wait; see package throttle.
func (c *Control) SignInThrottled(logins *throttle.Client, l Login, from netip.Addr) (err *protocol.Error) {
	if l.Name == "" {
		logins = nil
	}
	busy := c.failures.Check(logins, l.Name, func() bool {
		err = c.SignIn(l, from)
		return err == nil
	})
	return cmp.Or(busy, err)
}

// SignIn decides on a client that comes with a name and a password instead of signed requests.
// As long as nobody has to sign, everybody gets in.
func (c *Control) SignIn(l Login, from netip.Addr) (err *protocol.Error) {
	if !c.Authenticates() {
		return nil
	}
	g := c.guardOf(l.Name, from)
	switch {
	case l.Name == "":
		err = errcode.Errorf(protocol.NoPermission, errcode.LoginRejected, "requests must come with the name and the password of a user here")
	case !g.user.hasPassword(l.Password) || g.user == g.of.nobody:
		err = errcode.Errorf(protocol.NoPermission, errcode.LoginRejected, "there is no user %.64q with this password", l.Name)
	case g.user.disabled:
		err = errcode.Errorf(protocol.NoPermission, errcode.LoginRejected, "User:%s is disabled.", l.Name)
	default:
		return nil
	}
	c.refused(g, err)
	return c.unlessBehind(g, err)
}

// Admit is SignIn for a client whose password the caller has checked against a hash.
func (c *Control) Admit(name string, from netip.Addr) *protocol.Error {
	if !c.Authenticates() {
		return nil
	}
	g := c.guardOf(name, from)
	if g.user != g.of.nobody && !g.user.disabled {
		return nil
	}
	err := errcode.Errorf(protocol.NoPermission, errcode.LoginRejected, "the password of %.64q is right, but that user is disabled or has not been created", name)
	c.refused(g, err)
	return err
}

// Passwords returns those with which a user's clients may sign. There are always two, so that checking them takes as
// long for a user that does not exist; a missing one is "".
func (c *Control) Passwords(name string) []string {
	if u := c.now.Load().users.Get(name); u != nil {
		return []string{u.password, u.oldPassword}
	}
	return make([]string, 2)
}

// May asks the rules of a user who has passed SignIn, now or earlier.
func (c *Control) May(user string, from netip.Addr, on rights.Resource, name string, actions rights.Actions) *protocol.Error {
	if !c.Authenticates() {
		return nil
	}
	g := c.guardOf(user, from)
	if g.user == g.of.nobody || g.user.disabled {
		return c.unlessBehind(g, errcode.Errorf(protocol.NoPermission, errcode.LoginRejected, "User:%.64s is deleted or disabled.", user))
	}
	if g.user.super || !g.of.Authorization {
		return nil
	}
	if actions&rights.Pub == 0 {
		g.code = protocol.PullMessage
	}
	err := g.demand(on, []byte(name), actions, nil)
	if err != nil {
		c.refused(g, err)
	}
	return c.unlessBehind(g, err)
}

// MayRequest returns why a user who has passed SignIn could not send a request about a topic and a group, or nil.
// A need that is optional is skipped if its name is "". Requests that name resources in their body are denied.
// It logs nothing, so it can filter lists.
func (c *Control) MayRequest(user string, from netip.Addr, code protocol.RequestCode, topic, group string) *protocol.Error {
	g := c.guardOf(user, from)
	if !g.of.Authentication || !g.of.Authorization || g.user.super {
		return nil
	}
	g.code = code
	needs := needsOf(code)
	if needs.Named != nil {
		return protocol.Errorf(protocol.NoPermission, "cannot check %s without its body", code)
	}
	_, denied := g.demandAll(needs.Needs, func(n *rights.Need) []byte {
		if n.On == rights.Group {
			return []byte(group)
		}
		return []byte(topic)
	})
	return denied
}

// guardOf makes a guard for one decision.
func (c *Control) guardOf(user string, from netip.Addr) *guard {
	now := c.now.Load()
	return &guard{control: c, from: from, of: now, code: protocol.SendMessage, name: []byte(user), user: cmp.Or(now.users.Get(user), now.nobody)}
}
