package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/protocol"
)

// The parameters of a handshake with enroll.Identity.Run and enroll.Request.Waiting.
const (
	runParameter     = "run"
	waitingParameter = "waiting"
)

// recheckDelay is the time in which copies that have started together reach their brokers.
const recheckDelay = 2 * connectTimeout

// runQuery returns the parameters with which a handshake names the member's run.
func runQuery(m *enroll.Member) url.Values {
	query := url.Values{runParameter: {string(m.Run())}}
	if enroll.ReasonOf(m.Refusal()) == enroll.Cloned {
		query.Set(waitingParameter, "1")
	}
	return query
}

// claimRun sets the Run of an identity, which may be nil, and refuses it while another run is live. ctx ends with the
// tunnel.
func (s *Server) claimRun(ctx context.Context, id *enroll.Identity, query url.Values) error {
	if id == nil {
		return nil
	}
	id.Run = enroll.Run(fmt.Sprintf("%.16s", query.Get(runParameter)))
	if id.Run == "" {
		return errors.New("the request names no run; a reverse proxy must pass on the query")
	}
	req := enroll.Request{Identity: *id, Check: true, Waiting: query.Has(waitingParameter)}
	switch s.settleRuns(ctx, req) {
	case id.Run:
	case "": // another copy may be passing another gateway now
		req.Waiting = false
		time.AfterFunc(recheckDelay, func() {
			if ctx.Err() == nil {
				s.settleRuns(ctx, req)
			}
		})
	default:
		return enroll.InUse(id.Edge)
	}
	return nil
}

// settleRuns returns the live run of an enrollment, if any. It asks all masters, because an idle edge may be connected
// to only one. If they name different runs, every gateway follows the first master, and disconnects the other runs.
func (s *Server) settleRuns(ctx context.Context, req enroll.Request) enroll.Run {
	masters, _ := s.brokers.masters(ctx) // without the list, each master still accepts only one run
	holders := make([]enroll.Run, len(masters))
	var calls sync.WaitGroup
	for i, master := range masters {
		calls.Go(func() {
			holders[i] = s.askHolder(ctx, master, req, enroll.Look)
			if holders[i] != "" && holders[i] != req.Identity.Run {
				holders[i] = s.askHolder(ctx, master, req, enroll.Probe)
			}
		})
	}
	calls.Wait()
	req.Identity.Run = cmp.Or(holders...)
	for i, holder := range holders {
		if holder != "" && holder != req.Identity.Run && !req.Waiting { // to a waiting copy, masters also name runs that have left
			s.askHolder(ctx, masters[i], req, enroll.Evict)
		}
	}
	return req.Identity.Run
}

// askHolder returns no run if a master fails, so that the other broker groups stay reachable.
func (s *Server) askHolder(ctx context.Context, master string, req enroll.Request, step enroll.Claim) enroll.Run {
	timeout := listTimeout
	if step == enroll.Probe {
		timeout += enroll.ProbeTimeout(req.Waiting)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req.Claim = step
	body, _ := json.Marshal(req) // strings and numbers cannot fail
	resp, err := s.brokers.client.Call(ctx, master, protocol.NewRequest(protocol.EnrollEdge, nil, body))
	if err != nil || resp.Err() != nil {
		return ""
	}
	return enroll.Run(resp.Body)
}
