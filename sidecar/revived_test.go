package sidecar

import (
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/hostclock"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/streams"
)

func TestRevivedMessagesCountAsBacklogAndKeepTheirOrder(t *testing.T) {
	fixture.Slow(t)
	for order, want := range map[streams.Order][]string{streams.OrderQueue: {"a1", "b1", "a2"}, streams.LatestWins: {"b1", "a2"}} {
		bubble(t, func(t *testing.T) {
			core, dir, host, link := startCluster(t), t.TempDir(), new(hostclock.Host), &carrier{Network: network}
			boot := func(name string, ahead time.Duration) *instance {
				host.Set(ahead)
				sender := sure(rocketmq.New(rocketmq.Options{NameServers: []string{core.namesrv}, Network: link}))
				return start(t, dir, map[string]forward.Sender{name: sender}, slowRetries(func(s *setup) {
					s.Spool.Clock, s.DefaultQueues = host.Boot(), 1
					s.Streams.Policies = []streams.Policy{{Name: "s", Topics: []string{"t"}, TTL: time.Hour, Order: order}}
				}))
			}
			core.setQueues("t", 1)
			link.down.Store(true)
			s := boot("core", 0)
			s.mustLines("t", "a", "a1")
			s.mustLines("t", "b", "b1")
			s.stop()
			s = boot("core", 72*time.Hour)
			s.mustLines("t", "a", "a2")
			s.stop()

			s = boot("renamed", 0)
			time.Sleep(time.Second)
			if s.backlog("renamed", "t") != 3 {
				t.Errorf("%s: the backlog is %v, want 3", order, s.backlog("renamed", "t"))
			}
			link.down.Store(false)
			sure(s.sidecar.router.Lanes.Drain(t.Context(), "renamed"))
			got, lost := core.bodiesOf("t"), s.sidecar.router.Streams.Gaps().Lost["s"][streams.Expired]
			if !slices.Equal(got, want) || lost.Messages-lost.Arrived != int64(3-len(want)) {
				t.Errorf("%s: the core has %q, want %q; lost %+v", order, got, want, lost)
			}
			request := upstream.ReconcileRequest{Topic: "t"}
			c := sure(s.sidecar.router.Reconcile(t.Context(), request)).Queues[0]
			if c.Counts[edge.Missing] > 0 || c.Counts[edge.Equal] != 1 || len(c.Problems) > 0 {
				t.Errorf("%s: %+v", order, c)
			}
		})
	}
}
