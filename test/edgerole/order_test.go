package edgerole

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func TestCommandsKeepTheirOrderWhateverTheirKeys(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c, sent := startCore(t), strings.Fields("1 2 3 4 5 6")
		for i, body := range sent {
			c.admin.must(send(protocol.SendMessageV2, "commands", body, message.PropertyShardingKey, []string{"", "a", "all"}[i%3]))
		}
		s := c.startShop(identity("a"), t.TempDir(), "sidecar.downlinks.in={upstream: core, from: commands, to: in}")
		time.Sleep(time.Minute)
		queues, err := s.client.Queues(t.Context(), "in")
		fixture.Must(t, err)
		hasAll := func(q client.Queue) bool {
			result, _ := s.client.Pull(t.Context(), client.PullRequest{Queue: q, Group: "valves", Max: 32})
			return slices.Equal(bodies(result.Messages), sent)
		}
		if len(queues) < 2 || !slices.ContainsFunc(queues, hasAll) {
			t.Errorf("none of %d local queues has all commands in order", len(queues))
		}
	})
}

func TestCommandsThatAreSpreadOverQueuesCauseWarnings(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		c, log := startCore(t), new(fixture.Log)
		c.enroll(identity("a"))
		office, err := client.Connect(t.Context(), client.Options{
			NameServers: []string{nameServer}, Network: c.newHost(), Signer: signer("admin"), Logger: slog.New(slog.NewTextHandler(log, nil)),
		})
		fixture.Must(t, err)
		p, err := office.NewProducer(client.ProducerOptions{Group: "office"})
		fixture.Must(t, err)
		for want, key := range []string{"a", ""} {
			for range 3 {
				_, err := p.Send(t.Context(), client.NewMessage("commands-a", []byte("open"), client.WithOrderingKey(key)))
				fixture.Must(t, err)
			}
			if strings.Count(log.String(), "out of order") != want || strings.Count(c.Log.String(), "out of order") != want {
				t.Errorf("key %q: want %d warnings at each end; the client has %s", key, want, log)
			}
		}
		fixture.Must(t, office.Close())
	})
}
