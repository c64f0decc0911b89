// Package otherhosts has what a listener asks of clients on other hosts before it looks at their logins.
//
// Each listener judges the clients of its own sockets. A server therefore takes those that a gateway or another front
// end has passed on within the process, or that a slave has relayed, as judged.
package otherhosts

import (
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

// IsNear reports whether a connection comes from this host: from loopback, or from the very
// address that it goes to, which the kernel takes from no other host.
func IsNear(remote, local netip.Addr) bool {
	return remote.IsLoopback() || remote.IsValid() && remote == local
}

// IsRemote reports whether the other end of a connection is on another host.
func IsRemote(conn net.Conn) bool {
	return !IsNear(sockets.AddrPort(conn.RemoteAddr()).Addr(), sockets.AddrPort(conn.LocalAddr()).Addr())
}

// A Rule says whether one listener serves other hosts. A nil Rule serves all. It is safe for concurrent use.
type Rule struct {
	section string // of the listener's keys
	tlsKey  string
	closed  atomic.Bool
}

// NewRule returns the rule of the listener that a section configures, which is open. tlsKey names the key that
// rejects plain text from other hosts, or is "" if the listener accepts it.
func NewRule(section, tlsKey string) *Rule { return &Rule{section: section, tlsKey: tlsKey} }

// SetClosed says whether the listener serves only its own host, because it has no login. It applies to open connections too.
func (r *Rule) SetClosed(closed bool) { r.closed.Store(closed) }

// Check returns why a client on another host is not served, or nil.
func (r *Rule) Check(encrypted bool) *protocol.Error {
	switch {
	case r == nil:
		return nil
	case r.closed.Load():
		return errcode.Errorf(protocol.NoPermission, errcode.OtherHost,
			"this listener has no login, so it serves only its own host; give it users there, or set %s.anonymous: true", r.section)
	case r.tlsKey != "" && !encrypted:
		return errcode.Errorf(protocol.NoPermission, errcode.OtherHost,
			"this listener rejects plain text from other hosts, because of %s; connect with TLS, as 'sluice user create --out' shows", r.tlsKey)
	}
	return nil
}
