package sidecar

import (
	"bytes"
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// A deafNetwork loses all responses from the request with the body "unanswered" on, until deaf is cleared.
type deafNetwork struct {
	sockets.Network
	deaf atomic.Bool
}

type deafConn struct {
	net.Conn
	deaf *atomic.Bool
}

func (n *deafNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return deafConn{c, &n.deaf}, nil
}

func (c deafConn) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("unanswered")) {
		c.deaf.Store(true)
	}
	return c.Conn.Write(p)
}

func (c deafConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.deaf.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}

// skipStoredMessage sends three messages, and skips the second after the upstream has stored it.
func skipStoredMessage(t *testing.T, sender forward.Sender, link *deafNetwork, stored func() []string) {
	s := start(t, t.TempDir(), map[string]forward.Sender{"core": sender}, slowRetries(oneQueue(10)))
	s.must("orders", "a")
	s.drained("core", "orders")
	s.must("orders", "unanswered")
	time.Sleep(10 * time.Second)
	done, err := s.sidecar.router.Lanes.Skip(t.Context(), lanes.SkipOrder{Upstream: "core"})
	fixture.Must(t, err)
	link.deaf.Store(false)
	s.must("orders", "b")
	s.drained("core", "orders")

	reason, ranges := s.parked("core", 1)[0].Reason, sender.Stats().Ranges
	if !done.MayBeStored || !strings.Contains(reason, "upstream already") || len(ranges) != 1 || ranges[0].Cause != forward.CauseSkipped {
		t.Errorf("the outcome is %+v, with the reason %q and the ranges %+v", done, reason, ranges)
	}
	bodies := stored()
	if !slices.Equal(bodies, []string{"a", "unanswered", "b"}) {
		t.Errorf("the upstream has %q", bodies)
	}
}

func TestSkipOfAMessageThatABrokerHasStored(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core, link := startCluster(t), &deafNetwork{Network: network}
		sender, err := rocketmq.New(rocketmq.Options{NameServers: []string{core.namesrv}, Network: link})
		fixture.Must(t, err)
		skipStoredMessage(t, sender, link, func() (bodies []string) {
			for _, queue := range core.read("orders") {
				for _, m := range queue {
					bodies = append(bodies, string(m.Body))
				}
			}
			return bodies
		})
	})
}

func TestSkipOfAMessageThatJetStreamHasStored(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		jet, link := startJetStream(t), &deafNetwork{Network: network}
		sender, err := jetstream.New(jetstream.Options{URL: jet.URL(), Network: link, Stream: "EDGE", Subject: "edge.{topic}", Create: &jetstream.StreamOptions{}})
		fixture.Must(t, err)
		skipStoredMessage(t, sender, link, func() (bodies []string) {
			for _, m := range jet.read("EDGE") {
				bodies = append(bodies, string(m.Data))
			}
			return bodies
		})
	})
}
