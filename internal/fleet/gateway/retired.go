package gateway

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/health"
)

// authorityRetired is reported when edges do not trust the gateway, because its authority was retired.
var authorityRetired = health.Kind{Code: "authority-retired", Severity: health.Degraded,
	Fix: "Put the newest authority.pem into gateway.authority. If that is lost, each of these edges must join again. Their messages wait in their spools."}

// lockoutShown is longer than the pause between an edge's attempts.
const lockoutShown = 6 * time.Hour

// A lockout is the last attempt of an edge that is too old, or that trusts the gateway's authority no longer.
type lockout struct {
	edge string
	at   time.Time
}

// showCertificate is the edge's side: it makes a bare handshake if a tunnel has failed on a retired authority.
func (n *Network) showCertificate(ctx context.Context, g endpoint, c *enroll.Credential, failure error) {
	if config := c.ForRetiredGateway(failure); config != nil {
		if conn, err := g.dialTLS(ctx, n.Network, config); err == nil {
			_ = conn.Close()
		}
	}
}

// watchLockouts has the handshakes of edges set i.lockout.
func (i *issuer) watchLockouts() {
	verify := i.edges.VerifyConnection
	i.edges.VerifyConnection = func(s tls.ConnectionState) error {
		if id := i.RetiredBy(s.PeerCertificates); id != nil {
			i.lockout.Store(&lockout{id.Edge, time.Now()})
		}
		return verify(s)
	}
}

// Problems reports why the gateway keeps edges out.
func (s *Server) Problems() []health.Problem {
	problems := s.tooOldProblems()
	if s.issuer.Load() == nil {
		return problems
	}
	problems = append(problems, s.surveyProblems()...)
	if last := s.issuer.Load().lockout.Load(); last != nil && time.Since(last.at) < lockoutShown {
		problems = append(problems, authorityRetired.Problemf("gateway.authority",
			"edges such as %s are locked out, because this gateway's authority has been replaced and retired", last.edge))
	}
	return problems
}
