package jetstream

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// The test responds as a cluster does after the crash of a stream's leader: until the election has ended, nobody takes the
// subject, and requests for the description are ignored.
func TestNATSResumesWithTheElectionOfALeader(t *testing.T) {
	natstest.Bubble(t, func(t *testing.T) {
		const election = 4500 * time.Millisecond
		j := &jetStreamServer{natstest.Start(t, memnet.New(), &server.Options{}), t}
		cluster := j.Connect()
		respond := func(subject, response string) *nats.Subscription {
			sub := must(cluster.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond([]byte(response)) }))
			fixture.Must(t, cluster.Flush())
			return sub
		}
		const description = `{"created":"2000-01-01T00:00:00Z","config":{"subjects":["sluice.>"]}}`
		must(cluster.SubscribeSync("$JS.API.STREAM.INFO.EDGE"))
		leader := respond("$JS.API.STREAM.INFO.EDGE", description)
		s := toNATS(t, j, Options{Stream: "EDGE", AckTimeout: 10 * time.Second})
		fixture.Must(t, s.Verify(t.Context(), ""), leader.Unsubscribe(), cluster.Flush())

		_, err := forwardtest.Send(t.Context(), s, orders(0, spooled(0, 1)))
		if err == nil || errors.Is(err, ErrNoStream) || !strings.Contains(err.Error(), "electing a leader") {
			t.Errorf("during the election: %v", err)
		}
		began := time.Now()
		time.AfterFunc(election, func() {
			respond("sluice.>", `{"stream":"EDGE","seq":1}`)
			respond("$JS.API.STREAM.INFO.EDGE", description)
		})
		n, err := forwardtest.Send(t.Context(), s, orders(0, spooled(0, 1)))
		if took := time.Since(began); n != 1 || took > election+time.Second {
			t.Errorf("accepted %d messages after %s: %v", n, took, err)
		}
	})
}
