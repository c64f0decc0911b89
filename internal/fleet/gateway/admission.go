package gateway

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
)

// An admission is the verified certificate of a tunnel. It is zero for a client that has none.
type admission struct {
	id     *enroll.Identity
	left   time.Duration // until it has to be renewed
	issuer *issuer
}

func (s *Server) admit(r *http.Request) (a admission, err error) {
	if a.issuer = s.issuer.Load(); a.issuer != nil && enroll.IsEdge(r.TLS.PeerCertificates) {
		a.id, a.left, err = a.issuer.Verify(r.TLS.PeerCertificates, time.Now())
	}
	return a, err
}

// bound returns a context that ends with the admission.
func (a admission) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if a.id == nil {
		return context.WithCancel(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, a.left)
	stop := context.AfterFunc(a.issuer.replaced, cancel)
	return ctx, func() { stop(); cancel() }
}

// declareEdge tells a server which enrolled edge a tunnel belongs to, and waits for its verdict. A name server may
// have no table of enrollments, so it need not know the certificate.
func (s *Server) declareEdge(ctx context.Context, server net.Conn, target string, id *enroll.Identity, client netip.AddrPort) error {
	nameServer := target == anyNameServer
	err := s.tables.ready(ctx, id.Edge, false)
	if err == nil && !nameServer { // after the connection was made, so that a broker cannot have been restored since
		err = s.tables.sync(ctx, target)
	}
	if err != nil {
		return err
	}
	req := access.DeclareEdge(id, client)
	s.o.Signer.Sign(req)
	stop := context.AfterFunc(ctx, func() { _ = server.Close() })
	resp, err := exchange(server, req)
	switch {
	case !stop():
		return fmt.Errorf("no response from the server: %w", context.Cause(ctx))
	case err != nil:
		return err
	}
	if refusal := enroll.ParseRefusal(resp.Remark); refusal != nil && (refusal.Reason != enroll.RenewalDue || !nameServer) {
		return refusal
	}
	return resp.Err()
}

// exchange makes a call on a new connection, and reads nothing beyond the response.
func exchange(conn net.Conn, req *protocol.Command) (*protocol.Command, error) {
	if _, err := conn.Write(req.AppendTo(nil)); err != nil {
		return nil, err
	}
	var length uint32
	if err := binary.Read(conn, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	frame, resp := make([]byte, min(length, smallHeader)), new(protocol.Command)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil, err
	}
	return resp, resp.Decode(frame)
}
