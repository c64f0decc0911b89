package sidecar

import (
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

func TestReconcileKnowsDroppedDeadLettersAfterARename(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, dir := startCluster(t), t.TempDir()
		startAs := func(name string) *instance {
			sender := sure(rocketmq.New(rocketmq.Options{NameServers: []string{core.namesrv}, Network: network}))
			return start(t, dir, map[string]forward.Sender{name: sender}, oneQueue(10))
		}
		s := startAs("core")
		s.mustLines("orders", "", "a", strings.Repeat("x", 100<<10), "b")
		s.drained("core", "orders")
		s.parked("core", 1)
		sure(s.sidecar.router.Letters.Drop(t.Context(), deadletters.Selection{}))
		s.stop()

		s = startAs("renamed")
		s.drained("renamed", "orders")
		request := upstream.ReconcileRequest{Topic: "orders"}
		queues := sure(s.sidecar.router.Reconcile(t.Context(), request)).Queues
		if len(queues) != 1 || queues[0].Counts[edge.Dropped] != 1 {
			t.Errorf("%+v, want one dropped message", queues)
		}
	})
}

func TestReconcileAfterAReplayOfMessagesThatHadOvertaken(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": core.newSender()}, overtakingOnASlowLink)
		s.mustLines("t", "", numbered("old", 300)...)
		time.Sleep(3 * time.Second)
		s.must("t", "live")
		time.Sleep(time.Minute)
		if got := core.bodiesOf("t"); len(got) != 301 || got[300] == "live" {
			t.Fatalf("nothing has overtaken among %d messages", len(got))
		}
		sure(s.sidecar.router.Lanes.Replay(t.Context(), "core", "", time.Time{}))
		time.Sleep(time.Minute)
		s.drained("core", "t")
		request := upstream.ReconcileRequest{Topic: "t"}
		c := sure(s.sidecar.router.Reconcile(t.Context(), request)).Queues[0]
		if len(c.Counts) != 1 || c.Counts[edge.Equal] != 301 || c.There != 301 {
			t.Errorf("%+v, want 301 equal messages", c)
		}
	})
}
