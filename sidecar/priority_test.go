package sidecar

import (
	"net/http"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream"
	"github.com/sluicemq/sluice/upstream/edge"
	"github.com/sluicemq/sluice/upstream/forward"
)

// The sidecar has fewer queues than the core, so one local queue feeds several upstream ones.
func TestForwardedMessagesArriveInTheQueueOfTheirPriority(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		s := start(t, t.TempDir(), map[string]forward.Sender{"core": core.newSender()}, oneQueue(10))
		s.must("jobs", "first")
		s.drained("core", "jobs")
		core.setQueues("jobs", 8)
		for _, priority := range []string{"5", "9", "6", "5"} {
			if status, text := s.post("/v1/topics/jobs/messages?property._SYS_MSG_PRIORITY_="+priority, "", priority); status != http.StatusOK {
				t.Fatal(status, text)
			}
		}
		s.drained("core", "jobs")
		queues := core.read("jobs")
		for id, want := range map[int32][]string{5: {"5", "5"}, 6: {"6"}, 7: {"9"}} {
			var got []string
			for _, m := range queues[id] {
				got = append(got, string(m.Body))
			}
			if !slices.Equal(got, want) {
				t.Errorf("queue %d has %q, want %q", id, got, want)
			}
		}
		request := upstream.ReconcileRequest{Topic: "jobs"}
		if c := sure(s.sidecar.router.Reconcile(t.Context(), request)).Queues[0]; len(c.Counts) != 1 || c.Counts[edge.Equal] != 5 {
			t.Errorf("%+v, want 5 equal messages", c)
		}
	})
}
