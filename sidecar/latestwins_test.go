package sidecar

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestSupersededValuesRaiseNoAlarm(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir, link := startCluster(t), t.TempDir(), &carrier{Network: network}
		boot := func() *instance {
			sender := sure(rocketmq.New(rocketmq.Options{NameServers: []string{core.namesrv}, Network: link}))
			return start(t, dir, map[string]forward.Sender{"core": sender}, slowRetries(func(s *setup) {
				s.DefaultQueues = 1
				s.Streams.Policies = []streams.Policy{{Name: "s", Topics: []string{"t"}, Order: streams.LatestWins}}
			}))
		}
		core.setQueues("t", 1)
		link.down.Store(true)
		s := boot()
		for i := range 50 {
			s.mustLines("t", "a", fmt.Sprint("a", i))
			if i == 20 {
				s.mustLines("t", "slow", "slow")
			}
			if i == 30 {
				s.stop()
				s = boot()
			}
			time.Sleep(time.Second)
		}
		link.down.Store(false)
		began := time.Now()
		sure(s.sidecar.router.Lanes.Drain(t.Context(), "core"))
		if got, took := core.bodiesOf("t"), time.Since(began); !slices.Equal(got, []string{"slow", "a49"}) || took > 5*time.Second {
			t.Errorf("the core has %q after %s", got, took)
		}
		c := sure(s.sidecar.router.Reconcile(t.Context(), upstream.ReconcileRequest{Topic: "t"})).Queues[0]
		if c.Counts[edge.Equal] != 2 || c.Counts[edge.Dropped] != 49 || len(c.Problems) > 0 {
			t.Errorf("reconcile: %+v", c)
		}
		if report := s.sidecar.Status(); len(report.Health) > 0 || report.Undelivered.Total > 0 || len(report.Upstreams[0].Sender.Ranges) > 0 {
			t.Errorf("problems %+v, undelivered %+v, ranges %+v", report.Health, report.Undelivered, report.Upstreams[0].Sender.Ranges)
		}
	})
}
