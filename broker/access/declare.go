package access

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/otherhosts"
	"github.com/sluicemq/sluice/internal/net/throttle"
	"github.com/sluicemq/sluice/internal/rocketmq/handler"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/remoting"
)

// declarationOpaque is a number that no call of a client has.
const declarationOpaque = -1

// errUnverifiedGateway is the response to all requests of a connection whose source address is in doubt.
var errUnverifiedGateway = protocol.Errorf(protocol.NoPermission,
	"the gateway has not signed as a super user of this server, so access rules cannot be applied to its clients; check access.admin and access.inner on its node")

// Distant returns a client's address, or 0.0.0.0 with its port if it would count as the host that has the address
// local. A client behind a proxy on that host may be anywhere.
func Distant(client netip.AddrPort, local netip.Addr) netip.AddrPort {
	addr := client.Addr().Unmap().WithZone("")
	if !addr.IsValid() || otherhosts.IsNear(addr, local) {
		addr = netip.IPv4Unspecified()
	}
	return netip.AddrPortFrom(addr, client.Port())
}

// declareClient applies a gateway's request to treat the connection as one from its client. The request is one-way,
// so the outcome must be safe without the gateway's help: the connection never counts as local afterwards, and
// access rules never see an address for which no super user has signed.
func (g *guard) declareClient(req *protocol.Command) *protocol.Error {
	failure := g.authenticate(req)
	verified := failure == nil && g.user.super
	g.signer.Store(nil)
	if failure != nil && failure.Code == protocol.SystemBusy { // the client must not go on as an unverified one
		g.conn.Close()
	}
	text, _ := req.Fields.Get(protocol.FieldClientAddress)
	client, malformed := netip.ParseAddrPort(string(text))
	var err *protocol.Error
	switch {
	case !verified && g.of.Authentication:
		client, err = g.conn.RemoteAddr(), errUnverifiedGateway
		g.control.refused(g, err)
	case malformed != nil:
		err = protocol.Errorf(protocol.InvalidParameter, "%s: want ip:port, have %.64q", protocol.FieldClientAddress, text)
	}
	if malformed == nil { // else the request is not a gateway's
		client = Distant(client, g.conn.LocalAddr().Addr())
		g.conn.SetRemoteAddr(client)
		g.from, g.unverified, g.body = client.Addr(), !verified, 0
		g.near.Store(false)
	}
	if verified || g.logins == nil { // else a guesser could name a new address for each try
		g.logins = throttle.NewClient(g.conn.Context(), g.from)
	}
	if err == nil && len(req.Body) > 0 {
		err = g.declareEdge(req.Body, verified)
	}
	return err
}

// declareEdge applies the body of a declaration. The gateway waits for the response to such a one.
func (g *guard) declareEdge(body []byte, verified bool) *protocol.Error {
	if !verified {
		return errUnverifiedGateway
	}
	id, err := enroll.ParseIdentity(body)
	if err == nil {
		err = g.control.connectEdge(g.conn, id)
	}
	if err != nil {
		return protocol.Errorf(protocol.NoPermission, "%v", err)
	}
	g.edge.Store(id)
	return nil
}

// DeclareClient returns the frame with which a gateway tells a server the address of its client. It is one-way, so a
// server that does not know it ignores it.
func DeclareClient(client netip.AddrPort, signer *signature.Signer) []byte {
	req := protocol.NewRequest(protocol.DeclareClient, nil, nil)
	req.AddField(protocol.FieldClientAddress, client.String())
	req.Flag, req.Opaque = protocol.FlagOneWay, declarationOpaque
	signer.Sign(req)
	return req.AppendTo(nil)
}

// Declared writes DeclareClient to a new connection within the deadline of ctx, and returns the connection. On failure it closes it.
func Declared(ctx context.Context, conn net.Conn, client netip.AddrPort, signer *signature.Signer) (net.Conn, error) {
	deadline, _ := ctx.Deadline()
	_ = conn.SetWriteDeadline(deadline) // the write reports a closed connection
	if _, err := conn.Write(DeclareClient(client, signer)); err != nil {
		_ = conn.Close()
		return nil, err
	}
	_ = conn.SetWriteDeadline(time.Time{})
	return conn, nil
}

// DeclareEdge returns the unsigned request with which a gateway declares an enrolled edge as its client. If a
// success has a remark, that is the text of an enroll.RenewalDue: the server's table lacks the certificate.
func DeclareEdge(id *enroll.Identity, client netip.AddrPort) *protocol.Command {
	body, _ := json.Marshal(id) // strings and numbers cannot fail
	req := protocol.NewRequest(protocol.DeclareClient, nil, body)
	req.AddField(protocol.FieldClientAddress, client.String())
	req.Opaque = declarationOpaque
	return req
}

// clientDeclared responds to a request that the connection's guard has applied.
func (c *Control) clientDeclared(_ context.Context, conn *remoting.Conn, _ *protocol.Command) (*protocol.Command, error) {
	if id, table := EdgeOf(conn), c.edges.Load(); id != nil && !table.readOnly { // a slave's table may lag
		if verdict := table.View().Get(id.Edge).verify(id); verdict != nil {
			return protocol.NewResponse(protocol.Success, verdict.Error(), nil, nil), nil
		}
	}
	return handler.Success(), nil
}
