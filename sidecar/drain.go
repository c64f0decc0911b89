package sidecar

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

const (
	drainPoll  = 50 * time.Millisecond
	drainIdle  = 4               // pause between polls as a multiple of their duration, which grows with the number of topics
	drainRetry = 2 * time.Second // a back-off may be longer than the whole drain
)

// Drain waits until no accepted message is undelivered, and ends the upstreams' back-offs meanwhile. The inputs
// stay open, and their messages are waited for too. If ctx ends first, the sidecar stops, or only an operator can
// clear the rest, it returns the number of undelivered messages and an error that names their kinds. It retries a
// refused message until ctx ends, because the server may recover, and then names it.
func (s *Sidecar) Drain(ctx context.Context) (backlog int64, err error) {
	defer s.router.Lanes.SuspendLinger()()
	var retried time.Time
	var left undelivered.Summary
	for !s.stopping.Load() {
		began := time.Now()
		if left = s.undelivered(); !left.InTransit() {
			return left.Total, left.Err()
		}
		if time.Since(retried) >= drainRetry {
			s.router.Lanes.RetryNow()
			retried = time.Now()
		}
		if !wake.Sleep(ctx, max(drainPoll, drainIdle*time.Since(began))) {
			if left = s.undelivered(); left.Total == 0 {
				return 0, nil
			}
			return left.Total, fmt.Errorf("%w; %w", ctx.Err(), errors.Join(left.Err(), s.monitor.Snapshot().WaitingErr()))
		}
	}
	return left.Total, errors.New("the sidecar has stopped or is no longer the master")
}

// RetryNow ends the back-off of every upstream, also that after rejected logins.
func (s *Sidecar) RetryNow() { s.router.Lanes.RetryNow() }

func (s *Sidecar) undelivered() undelivered.Summary { return s.monitor.Snapshot().Remaining() }
