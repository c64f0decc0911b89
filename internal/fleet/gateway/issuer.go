package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/protocol"
)

const (
	// maxApplication bounds the bodies of an application and of its response.
	maxApplication = 32 << 10
	// recordTimeout bounds a request to a master, which may spend 5 s looking for a clone.
	recordTimeout = 7 * time.Second
)

// An issuer is one version of the gateway's authority.
type issuer struct {
	*enroll.Authority
	edges, others *tls.Config
	replaced      context.Context // ends the tunnels that it has admitted
	replace       context.CancelFunc
	lockout       atomic.Pointer[lockout]
}

// SetAuthority replaces the authority of a Server that has one. If it differs, all enrolled edges are disconnected,
// so that they renew their certificates.
func (s *Server) SetAuthority(a *enroll.Authority) (changed bool, err error) {
	old := s.issuer.Load()
	if old != nil && slices.Equal(old.Trusted(), a.Trusted()) {
		return false, nil
	}
	next := &issuer{Authority: a}
	if next.edges, next.others, err = a.ServerConfigs(s.o.Hosts); err != nil {
		return false, err
	}
	next.watchLockouts()
	next.replaced, next.replace = context.WithCancel(context.Background())
	if old := s.issuer.Swap(next); old != nil {
		old.replace()
	}
	return true, nil
}

// Authority returns the current authority of a Server that has one.
func (s *Server) Authority() *enroll.Authority { return s.issuer.Load().Authority }

// tlsConfig returns the listener's configuration, or nil for plain HTTP.
func (s *Server) tlsConfig() *tls.Config {
	if s.issuer.Load() == nil {
		return s.o.TLS
	}
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		switch own := s.o.TLS; {
		case enroll.FromEdge(hello):
			return s.issuer.Load().edges, nil
		case own == nil:
			return s.issuer.Load().others, nil
		case own.GetConfigForClient != nil:
			config, err := own.GetConfigForClient(hello)
			return cmp.Or(config, own), err
		default:
			return own, nil
		}
	}}
}

// serveApplication responds to an edge's request for a certificate.
func (s *Server) serveApplication(w http.ResponseWriter, r *http.Request) {
	grant, rejected := s.issue(r)
	if rejected != nil {
		s.reject(w, r, rejected)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(grant) // if the edge has gone, it applies again
}

func (s *Server) issue(r *http.Request) (*enroll.Grant, *rejection) {
	var app enroll.Application
	if err := json.NewDecoder(io.LimitReader(r.Body, maxApplication)).Decode(&app); err != nil {
		return nil, &rejection{badRequest, errors.New("the body is no application for a certificate")}
	}
	if app.Appeal != nil && app.Token == "" {
		return s.appeal(r, app, *cmp.Or(app.Refusal, new(enroll.Refusal)))
	}
	req, grant, rejected := s.checkApplication(r, app)
	if rejected != nil {
		return nil, rejected
	}
	httpguard.VisitorOf(r).Login.Leave() // its token or certificate is genuine
	if req.CheckIn != nil && app.Token == "" {
		return s.checkIn(r.Context(), req)
	}
	// An edge that gives up before a search for clones has ended gets the result at its next attempt.
	if err := s.record(context.WithoutCancel(r.Context()), req); err != nil {
		if refusal, ok := errors.AsType[*enroll.Refusal](err); ok && app.Token != "" {
			return s.appeal(r, app, *refusal)
		}
		return nil, rejectionOf(err, unreachable)
	}
	return grant, nil
}

// checkApplication verifies the token or certificate of an application. It slows down an address whose tokens keep failing.
func (s *Server) checkApplication(r *http.Request, app enroll.Application) (req *enroll.Request, grant *enroll.Grant, _ *rejection) {
	tries := httpguard.VisitorOf(r).Tries
	if app.Token == "" {
		tries = nil
	}
	var err error
	busy := s.badTokens.Check(tries, "", func() bool {
		req, grant, err = s.issuer.Load().Issue(r.TLS.PeerCertificates, app, time.Now())
		return err == nil
	})
	switch {
	case busy != nil:
		return nil, nil, &rejection{overloaded, errors.New(busy.Remark)}
	case err != nil:
		return nil, nil, rejectionOf(err, badRequest)
	}
	return req, grant, nil
}

// record has the masters accept a request. All are asked before any records it, because only one may know of a
// clone. One that is away learns of the certificate from the relay.
func (s *Server) record(ctx context.Context, req *enroll.Request) error {
	if err := s.tables.ready(ctx, req.Identity.Edge, req.Uses > 0); err != nil {
		return err
	}
	masters, err := s.brokers.masters(ctx)
	if err != nil {
		return err
	}
	check, outcomes := *req, make([]error, len(masters))
	check.Check = true
	var checks sync.WaitGroup
	for i, master := range masters {
		checks.Go(func() { _, outcomes[i] = s.callMaster(ctx, master, &check) })
	}
	checks.Wait()
	for i, master := range masters { // in one order, so that the first decides a race
		if outcomes[i] == nil && !slices.ContainsFunc(outcomes, isRefusal) {
			_, outcomes[i] = s.callMaster(ctx, master, req)
		}
	}
	if i := slices.IndexFunc(outcomes, isRefusal); i >= 0 {
		return outcomes[i]
	}
	if !slices.Contains(outcomes, nil) {
		return fmt.Errorf("no master has recorded the certificate: %w", link.Failures(outcomes))
	}
	return nil
}

func isRefusal(err error) bool { return enroll.ReasonOf(err) != "" }

func (s *Server) callMaster(ctx context.Context, address string, req *enroll.Request) ([]byte, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	// The master decides with the cluster's table, and its change does not depend on its survival.
	if err := s.tables.sync(ctx, address); err != nil {
		return nil, err
	}
	if !req.Check {
		defer func() { _ = s.tables.sync(ctx, address) }() // after a failure, a later round fetches the change
	}
	resp, err := s.brokers.client.Call(ctx, address, protocol.NewRequest(protocol.EnrollEdge, nil, body))
	if err != nil {
		return nil, err
	}
	if refusal := enroll.ParseRefusal(resp.Remark); refusal != nil {
		return nil, refusal
	}
	return resp.Body, resp.Err()
}
