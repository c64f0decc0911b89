package ingest

import (
	"crypto/sha256"
	"crypto/subtle"
	"net"
	"net/netip"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/rights"
	"github.com/sluicemq/sluice/sockets"
)

// A Client is who stands at a door.
type Client struct {
	Addr           netip.AddrPort
	User, Password string
	Peer           *sockets.Peer // nil unless it came over a unix socket
	Remote         bool          // it is on another host
	// Tries, if not nil, makes a check of the credentials wait while logins from the address keep failing.
	Tries *throttle.Client
	// Trusted is for sources that have no credentials: none are asked for, and no rights. The
	// door's rates and peers hold all the same.
	Trusted bool
}

// ClientOf is the client at the other end of a connection, so far without credentials.
func ClientOf(conn net.Conn) Client {
	return Client{Addr: sockets.AddrPort(conn.RemoteAddr()), Peer: sockets.PeerOf(conn), Remote: otherhosts.IsRemote(conn)}
}

// Authenticate says why a client may not use the door at all, or nil.
func (d *Door) Authenticate(c Client) error {
	r := d.rules.Load()
	if err := d.admitPeer(r, c.Peer); err != nil {
		return err
	}
	if c.Trusted {
		return nil
	}
	if c.Remote {
		const encrypted = true // an input with a certificate accepts nothing else
		if err := d.deny(r.OtherHosts.Check(encrypted)); err != nil {
			return err
		}
	}
	if c.User == "" || !d.checksUsers(r) {
		c.Tries = nil
	}
	var err *protocol.Error
	busy := d.o.Access.Failures().Check(c.Tries, c.User, func() bool {
		err = d.checkPassword(r, &c)
		return err == nil
	})
	switch {
	case busy != nil:
		return d.deny(busy)
	case err != nil:
		return &refusal{coded: d.deny(err), credentials: true}
	}
	return nil
}

// checkPassword returns why the client's name and password are not those of a user of the door, or nil.
func (d *Door) checkPassword(r *rules, c *Client) *protocol.Error {
	hash := r.hashes[c.User]
	err := d.admitUser(r, c.User, func(password string) bool {
		if hash != nil {
			return hash.Matches(c.Password)
		}
		have, want := sha256.Sum256([]byte(c.Password)), sha256.Sum256([]byte(password))
		return subtle.ConstantTimeCompare(have[:], want[:]) == 1
	})
	switch {
	case err != nil || d.o.Access == nil:
		return err
	case hash != nil: // it takes the place of the password in the table of users
		return d.o.Access.Admit(c.User, c.Addr.Addr())
	}
	return d.o.Access.SignIn(access.Login{Name: c.User, Password: c.Password}, c.Addr.Addr())
}

// MaySend authenticates a client and says why it may not send to a topic, or nil.
func (d *Door) MaySend(c Client, topic string) error {
	return d.may(c, rights.Topic, topic, rights.Pub)
}

// MayReadAll reports whether a client may read the messages of every topic. A client without a name causes no denial.
func (d *Door) MayReadAll(c Client) bool {
	if c.User == "" {
		return !d.WantsCredentials()
	}
	return d.Authenticate(c) == nil && (d.o.Access == nil || d.o.Access.MayReadAll(c.User, c.Addr.Addr()))
}

// MayRead is MaySend for reading.
func (d *Door) MayRead(c Client, topic string) error {
	err := d.may(c, rights.Topic, topic, rights.Sub)
	if err == nil && d.o.OnRead != nil {
		d.o.OnRead(topic)
	}
	return err
}

// HasReadRight reports whether the access rules let a client's user read a topic. It checks no password, and causes no denial.
func (d *Door) HasReadRight(c Client, topic string) bool {
	return d.o.Access == nil || d.o.Access.HasReadRight(c.User, c.Addr.Addr(), topic)
}

// MayJoin is MaySend for reading as a member of a group.
func (d *Door) MayJoin(c Client, group string) error {
	return d.may(c, rights.Group, group, rights.Sub)
}

// Permit returns which messages a client gets of a topic that it may read. group is one that it may join, or "".
func (d *Door) Permit(c Client, group string) access.Permit {
	if c.Trusted || d.o.Access == nil {
		return access.Permit{}
	}
	return d.o.Access.PermitOf(c.User, c.Addr.Addr(), group)
}

func (d *Door) may(c Client, on rights.Resource, name string, actions rights.Actions) error {
	if err := d.Authenticate(c); err != nil || c.Trusted || d.o.Access == nil {
		return err
	}
	if err := d.deny(d.o.Access.May(c.User, c.Addr.Addr(), on, name, actions)); err != nil {
		return err
	}
	return nil
}

func (d *Door) admitPeer(r *rules, peer *sockets.Peer) *protocol.Error {
	if peer == nil || r.Peers.Has(peer) {
		return nil
	}
	return d.deny(protocol.Errorf(protocol.NoPermission,
		"user %d of this host is not among the users and groups of the %s input's socket", peer.User, d.name))
}

// admitUser holds a name against the door's own users. knows says whether the client has a password.
func (d *Door) admitUser(r *rules, name string, knows func(password string) bool) *protocol.Error {
	if len(r.Users) == 0 {
		return nil
	}
	u, listed := r.Users[name]
	if listed && u.Password == "" && d.authenticates() {
		return nil
	}
	if knows(u.Password) && u.Password != "" { // in this order, so that a stranger takes as long
		return nil
	}
	return errcode.Errorf(protocol.NoPermission, errcode.UserRequired, "the %s input needs a login, and has no user %.64q with this password", d.name, name)
}

// WantsCredentials reports whether a client must have a name and a password.
func (d *Door) WantsCredentials() bool { return d.checksUsers(d.rules.Load()) }

func (d *Door) checksUsers(r *rules) bool { return len(r.Users) > 0 || d.authenticates() }

// authenticates says whether the table of users checks every client.
func (d *Door) authenticates() bool { return d.o.Access != nil && d.o.Access.Authenticates() }

// CountDenial counts a request that was denied outside this package.
func (d *Door) CountDenial() { d.denied.Add(1) }

// deny counts a refusal, if it is one.
func (d *Door) deny(err *protocol.Error) *protocol.Error {
	if err != nil {
		d.denied.Add(1)
	}
	return err
}

// identify goes by a name only if that was checked: else a client would have as many rates as names.
func (d *Door) identify(r *rules, c *Client) identity {
	switch {
	case c.User != "" && (c.Trusted || d.checksUsers(r)):
		return identity{user: c.User}
	case c.Peer != nil:
		return identity{peer: c.Peer.User}
	}
	return identity{addr: c.Addr.Addr()}
}

// host returns the client's IP address, or "" if it has none.
func (c *Client) host() string {
	if !c.Addr.IsValid() {
		return ""
	}
	return c.Addr.Addr().String()
}
