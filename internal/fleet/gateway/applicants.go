package gateway

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/protocol"
)

// reportTimeout bounds the report of an applicant, so that a frozen master does not hide the refusal from the edge.
const reportTimeout = 2 * time.Second

// openOrAppeal opens a tunnel for the edge's run, and keeps its entry among the core's refused hosts up to date.
func (n *Network) openOrAppeal(ctx context.Context, g endpoint, target string) (net.Conn, error) {
	member := n.enrollment.member
	member.Appeal(ctx, n.core(g))
	conn, err := n.openEnrolled(ctx, g, target, runQuery(member))
	if err != nil || target != anyNameServer { // a name server may accept an edge that brokers refuse
		member.Report(ctx, n.core(g), err)
	}
	return conn, err
}

// appeal has the masters list the sender of an application, or end its entry if the refusal is zero. If an operator
// has admitted the sender, it returns a certificate instead of the refusal.
func (s *Server) appeal(r *http.Request, app enroll.Application, refusal enroll.Refusal) (*enroll.Grant, *rejection) {
	authority, client := s.issuer.Load(), r.TLS.PeerCertificates
	applicant, err := authority.Applicant(client, app, time.Now())
	if err != nil {
		return nil, rejectionOf(err, badRequest)
	}
	applicant.Refusal, applicant.Address = refusal, httpguard.VisitorOf(r).Addr.Addr().Unmap().String()
	switch standing := s.report(r.Context(), applicant); {
	case standing.Admitted != nil && standing.Admitted.Key == applicant.Key:
		req, grant, err := authority.IssueAdmitted(*standing.Admitted, client, app, time.Now())
		if err == nil {
			err = s.record(r.Context(), req)
		}
		if err != nil {
			return nil, rejectionOf(err, unreachable)
		}
		return grant, nil
	case app.Appeal != nil:
		return new(enroll.Grant), nil // the edge knows its refusal
	case standing.Applicant != nil:
		refusal.Listed = true
		refusal.Detail += "; to let this host in, run '" + applicant.Key.AdmitCommand() + "' at the core"
	}
	return nil, &rejection{refused, &refusal}
}

// report tells all masters of an applicant. It ignores failures, because the applicant tries again.
func (s *Server) report(ctx context.Context, applicant *enroll.Applicant) (merged enroll.Standing) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	body, _ := json.Marshal(enroll.AdmissionRequest{Applicant: applicant}) // strings and numbers cannot fail
	masters, _ := s.brokers.masters(ctx)
	standings := make([]enroll.Standing, len(masters))
	var calls sync.WaitGroup
	for i, master := range masters {
		calls.Go(func() {
			if resp, err := s.brokers.client.Call(ctx, master, protocol.NewRequest(protocol.AdmitEdge, nil, body)); err == nil {
				_ = json.Unmarshal(resp.Body, &standings[i]) // a failure has no body
			}
		})
	}
	calls.Wait()
	for _, standing := range standings {
		merged.Merge(standing)
	}
	return merged
}
