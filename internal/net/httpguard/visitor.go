package httpguard

import (
	"context"
	"net"
	"net/http"
	"net/netip"

	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/net/prelogin"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/sockets"
)

// A Visitor is the sender of a request.
type Visitor struct {
	Addr  netip.AddrPort
	Peer  *sockets.Peer    // the process at the other end of a unix socket, or nil
	Near  bool             // the sender is on this host
	Conn  net.Conn         // the socket, below TLS
	Login *prelogin.Entry  // see Options.Logins
	Tries *throttle.Client // for the check of the credentials
	// User and Password are the request's basic credentials. Nothing has checked them.
	User, Password string

	tracked *trackedConn
}

// AwaitInput waits until the socket of a hijacked connection that has logged in has bytes, or has ended. Unlike a Read,
// which must not run at the same time, it fits into the smallest goroutine stack.
func (v *Visitor) AwaitInput() {
	if c := v.tracked; c != nil && len(c.unread) == 0 {
		c.unread = make([]byte, 256)  // enough for most TLS records of an idle client
		n, _ := c.Conn.Read(c.unread) // the next Read fails too
		c.unread = c.unread[:n]
	}
}

type visitorKey struct{}

// WithVisitor returns the context for the requests of a connection.
func WithVisitor(ctx context.Context, conn net.Conn) context.Context {
	v := Visitor{Conn: conn, tracked: trackedOf(conn)}
	if v.tracked != nil {
		v.Conn, v.Login = v.tracked.Conn, v.tracked.login
	}
	v.Addr, v.Peer = sockets.AddrPort(v.Conn.RemoteAddr()), sockets.PeerOf(v.Conn)
	v.Near = !otherhosts.IsRemote(v.Conn)
	v.Tries = throttle.NewClient(ctx, v.Addr.Addr())
	ctx = context.WithValue(ctx, visitorKey{}, v)
	if v.tracked != nil {
		v.tracked.ctx = ctx
	}
	return ctx
}

// VisitorOf returns the sender of a request. For a request that no Server has read, it has only the credentials.
func VisitorOf(r *http.Request) Visitor {
	v, _ := r.Context().Value(visitorKey{}).(Visitor)
	v.User, v.Password, _ = r.BasicAuth()
	return v
}
