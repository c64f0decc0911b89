package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/net/link"
)

// checkIn takes an edge's enroll.CheckIn to all masters.
func (s *Server) checkIn(ctx context.Context, req *enroll.Request) (*enroll.Grant, *rejection) {
	masters, err := s.brokers.masters(ctx)
	if err != nil {
		return nil, rejectionOf(err, unreachable)
	}
	req.Check = true
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	swaps, outcomes := make([]enroll.Swap, len(masters)), make([]error, len(masters))
	var calls sync.WaitGroup
	for i, master := range masters {
		calls.Go(func() {
			var body []byte
			body, outcomes[i] = s.callMaster(ctx, master, req)
			_ = json.Unmarshal(body, &swaps[i]) // without a body, there is no swap
			if outcomes[i] == nil {             // a frozen master must not keep the edge from the others
				time.AfterFunc(time.Second, cancel)
			}
		})
	}
	calls.Wait()
	if !slices.Contains(outcomes, nil) && !slices.ContainsFunc(outcomes, isRefusal) {
		return nil, &rejection{unreachable, fmt.Errorf("no master has responded: %w", link.Failures(outcomes))}
	}
	return &enroll.Grant{Swap: cmp.Or(swaps...)}, nil
}
