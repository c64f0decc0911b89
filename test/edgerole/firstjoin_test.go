package edgerole

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/fleet/outcome"
	"github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestAnEdgeRunsOnlyTheCommandsSinceItsIDFirstJoined(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c := startCluster(t)
		c.command("all", "old", "")
		c.join(identity("a"))
		c.command("all", "new", "")
		time.Sleep(time.Second)
		replacement := c.joinShop(identity("a"), "sidecar.default_queues=1", "sidecar.commands=true")
		time.Sleep(10 * time.Second)
		queues, err := replacement.client.Queues(t.Context(), "commands")
		fixture.Must(t, err)
		var got []string
		for _, q := range queues {
			result, err := replacement.client.Pull(t.Context(), client.PullRequest{Queue: q, Group: "tills", Max: 32})
			fixture.Must(t, err)
			got = append(got, bodies(result.Messages)...)
		}
		if fmt.Sprint(got) != "[new]" {
			t.Errorf("the edge has %q", got)
		}
	})
}

func TestWaitingCommandsAreListedWhateverTheClockOfTheJoin(t *testing.T) {
	fixture.Slow(t)
	for _, off := range []time.Duration{-time.Hour, time.Hour} {
		fixture.Bubble(t, func(t *testing.T) {
			c, id := startCore(t), identity("a")
			c.command("all", "old", "")
			id.Joined = time.Now().Add(off).UnixMilli()
			c.enroll(id)
			c.command("a", "new", "")
			time.Sleep(time.Second)
			lists, err := c.Broker().ListCommands(t.Context(), outcome.Query{Edges: "a", Recent: 10}, true)
			fixture.Must(t, err)
			if got := lists[0].Commands; len(got) != 1 || got[0].Body != "new" || got[0].State != outcome.Waiting {
				t.Errorf("with a clock that is off by %v, the edge has %+v", off, got)
			}
		})
	}
}
