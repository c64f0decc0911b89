//go:build release

package release

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/natstest"
)

// TestJetStreamUpgrade continues the forwarding of a released sidecar to two streams. KEPT has
// messages that the sidecar counts as unacknowledged, which need their released ids. LOST loses all
// messages, which only the saved stream position reveals.
func TestJetStreamUpgrade(t *testing.T) {
	t.Parallel()
	eachUpgrade(t, since(secondRelease), func(t *testing.T, released *version, how shutdown) {
		hub := natstest.Start(t, nil, &server.Options{JetStream: true})
		conn := hub.Connect()
		js, err := jetstream.New(conn)
		check(t, err)
		kept, lost := stream{t, js, "KEPT"}, stream{t, js, "LOST"}
		kept.create()
		lost.create()
		link := startProxy(t, strings.TrimPrefix(hub.URL(), "nats://"), natsLine, "pending-2")
		e := newEdge(t, fmt.Sprintf(`
  upstreams:
    kept: {kind: nats, url: "nats://%s", stream: KEPT, timeout: 1m, max_pending: 4}
    lost: {kind: nats, url: %q, stream: LOST, timeout: 1m}
  routes: [{topics: [readings], upstream: kept}, {topics: [alarms], upstream: lost}]
`, link.address, hub.URL()))
		forward := func(bodies []string) {
			e.post("readings", bodies...)
			e.post("alarms", bodies...)
			e.awaitStatus("an empty backlog", func(s edgeStatus) bool { return s.Backlog == 0 })
		}

		// A crash may repeat the latest sends, so some messages are forwarded in an earlier run.
		early, forwarded, pending, last := numbered("early", 10), numbered("forwarded", 10), numbered("pending", 10), []string{"after"}
		e.start(released)
		forward(early)
		e.Stop()
		e.start(released)
		forward(forwarded)
		e.post("readings", pending...)
		kept.expect(slices.Concat(early, forwarded, pending[:3])...)
		how.stop(e.Child)

		link.repair()
		check(t, js.DeleteStream(bounded(t), lost.name))
		lost.create()
		published, err := conn.SubscribeSync("KEPT.>") // sees the repeats that the stream drops
		check(t, err)
		check(t, conn.FlushWithContext(bounded(t)))
		e.start(current)
		lost.expect(slices.Concat(early, forwarded)...)
		forward(last)
		lost.expect(slices.Concat(early, forwarded, last)...)
		kept.expect(slices.Concat(early, forwarded, pending, last)...)

		settled := early
		if how.clean {
			settled = slices.Concat(early, forwarded)
		}
		for body := ""; body != last[0]; {
			m, err := published.NextMsgWithContext(bounded(t))
			check(t, err)
			if body = string(m.Data); slices.Contains(settled, body) {
				t.Fatalf("%.24q was published again", body)
			}
		}
	})
}

// A stream is a JetStream stream that captures the subjects below its name.
type stream struct {
	t    *testing.T
	js   jetstream.JetStream
	name string
}

func (s stream) create() {
	s.t.Helper()
	_, err := s.js.CreateStream(bounded(s.t), jetstream.StreamConfig{
		Name: s.name, Subjects: []string{s.name + ".>"}, Storage: jetstream.MemoryStorage, Duplicates: time.Hour,
	})
	check(s.t, err)
}

// expect waits until the stream begins with exactly these bodies.
func (s stream) expect(bodies ...string) {
	s.t.Helper()
	stored, err := s.js.Stream(bounded(s.t), s.name)
	check(s.t, err)
	for i, want := range bodies {
		var m *jetstream.RawStreamMsg
		eventually(s.t, func() (err error) {
			if m, err = stored.GetMsg(bounded(s.t), uint64(i+1)); err != nil {
				return fmt.Errorf("cannot read %.24q at sequence %d of %s: %w", want, i+1, s.name, err)
			}
			return nil
		})
		if string(m.Data) != want {
			s.t.Fatalf("%s has %.24q at sequence %d, want %.24q", s.name, m.Data, i+1, want)
		}
	}
}
