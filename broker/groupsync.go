package broker

import (
	"cmp"
	"context"
	"log/slog"
	"strconv"
	"time"

	"github.com/sluicemq/sluice/broker/groups"
	"github.com/sluicemq/sluice/broker/internal/admin"
	"github.com/sluicemq/sluice/broker/internal/routing"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// groupSync fetches the group settings that operators have made while this broker was not in the cluster.
type groupSync struct {
	registrar *routing.Registrar
	routes    *routing.Routes
	groups    *groups.Table
	log       *slog.Logger
	tried     chan struct{} // closed after the first pass
	listed    time.Time     // since when the name servers list this broker; zero if they do not
}

// run merges the table of each other master once, and again if that has been away. Each pass follows a
// registration, because operators' tools reach this broker themselves from then on.
func (s *groupSync) run(ctx context.Context, registered <-chan struct{}) {
	var merged map[string]bool
	for first := true; wake.SleepOr(ctx, wake.Forever, registered); first = false {
		registered = s.registrar.NextAttempt()
		merged = s.pass(ctx, merged)
		if first {
			close(s.tried)
		}
		wake.Sleep(ctx, routing.MaxRouteAge)
	}
}

// pass returns the registered masters whose tables have been merged, now or before.
func (s *groupSync) pass(ctx context.Context, before map[string]bool) map[string]bool {
	route, err := s.routes.Cluster(ctx)
	if err != nil {
		return before
	}
	if route.Broker(s.routes.Broker()).Address == "" {
		s.listed = time.Time{}
	} else if s.listed.IsZero() {
		s.listed = time.Now()
	}
	merged := map[string]bool{}
	for _, b := range route.Brokers {
		if b.Name != s.routes.Broker() && b.Address != "" {
			merged[b.Name] = before[b.Name] || s.merge(ctx, b.Address)
		}
	}
	return merged
}

// merge reports false if it must be tried again.
func (s *groupSync) merge(ctx context.Context, address string) bool {
	req := protocol.NewRequest(protocol.GetAllSubscriptionGroupConfig, nil, nil)
	req.AddField(admin.FieldChangeTimes, strconv.FormatInt(time.Since(cmp.Or(s.listed, time.Now())).Milliseconds(), 10))
	var table protocol.SubscriptionGroupWrapper
	resp, err := s.routes.Call(ctx, address, req)
	if err == nil {
		err = cmp.Or(resp.Err(), protocol.Unmarshal(resp.Body, &table))
	}
	if err == nil {
		err = s.groups.Merge(&table)
	}
	if err != nil && ctx.Err() == nil {
		s.log.Warn("cannot copy the settings of consumer groups; an ordered group may be unordered here", "from", address, "err", err)
	}
	return err == nil || errcode.Is(err, protocol.NoPermission) // repeats would count as failed logins
}
