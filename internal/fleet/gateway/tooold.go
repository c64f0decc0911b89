package gateway

import (
	"net/http"
	"slices"
	"time"

	"github.com/gorilla/websocket"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/httpguard"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/version"
)

// edgeTooOld is reported when the gateway has refused an edge for its release within the last hour, and that edge has not returned upgraded.
var edgeTooOld = health.Kind{Code: "edge-too-old", Severity: health.Degraded,
	Fix: "Upgrade Sluice on each such edge. Their messages wait in their spools. 'sluice edge list' has the versions that they have last reported."}

// tooOldShown is longer than the pause between an edge's attempts.
const tooOldShown = time.Hour

// checkRelease rejects the handshake of an edge that is too old for subprotocol. id is nil unless the edge is enrolled.
// The cause is no enroll.Refusal, so the edge keeps its certificate, and retries as in an outage.
func (s *Server) checkRelease(r *http.Request, id *enroll.Identity) *rejection {
	offered := websocket.Subprotocols(r)
	switch {
	case slices.Contains(offered, subprotocol):
		if last := s.lastTooOld.Load(); last != nil && last.edge == edgeName(r, id) { // it has been upgraded
			s.lastTooOld.CompareAndSwap(last, nil)
		}
	case slices.Contains(offered, firstSubprotocol):
		s.lastTooOld.Store(&lockout{edgeName(r, id), time.Now()})
		return &rejection{tooOld, fleet.ErrTooOld}
	}
	return nil
}

func edgeName(r *http.Request, id *enroll.Identity) string {
	if id != nil {
		return id.Edge
	}
	return "the one at " + httpguard.VisitorOf(r).Addr.Addr().Unmap().String()
}

func (s *Server) tooOldProblems() []health.Problem {
	last := s.lastTooOld.Load()
	if last == nil || time.Since(last.at) >= tooOldShown {
		return nil
	}
	return []health.Problem{edgeTooOld.Problemf("gateway", "edges such as %s are refused, because they run a release before %s", last.edge, version.OldestPeer)}
}
