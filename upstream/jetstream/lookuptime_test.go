package jetstream

import (
	"context"
	"net"
	"testing"
	"time"

	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A distantNetwork delays each write of the connections that it dials.
type distantNetwork struct{ sockets.Network }

func (n distantNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	return distantConn{conn}, err
}

type distantConn struct{ net.Conn }

func (c distantConn) Write(p []byte) (int, error) {
	time.Sleep(500 * time.Millisecond)
	return c.Conn.Write(p)
}

func TestNATSLookupIsShortOnlyWhileTheStreamRemembersTheIDs(t *testing.T) {
	fixture.Slow(t)
	for _, downtime := range []time.Duration{0, time.Hour} {
		natstest.Bubble(t, func(t *testing.T) {
			c := newLookupScene(t, func(config *natsjs.StreamConfig) { config.AllowAtomicPublish = true })
			for i := 100; i < 180; i += 2 {
				forwardAll(t, c.s, orders(1, spooled(i, i+2)), 2)
			}
			loseAcks(t, c.s, orders(0, spooled(1, 3)))
			c.stop()
			time.Sleep(downtime)
			c.s, c.stop = startSender(t, c.j, Options{Stream: "EDGE", Network: distantNetwork{c.j.Network()}}, c.store.Open("north"))
			began := time.Now()
			sendAll(t, c.s, spooled(1, 3))
			if took := time.Since(began); downtime == 0 && took > 3*maxOptionalTime {
				t.Errorf("the resend took %s", took)
			}
			c.want(83, "")
			c.stop()
			time.Sleep(time.Second) // for the last write
		})
	}
}

func TestNATSLookupThatCanProveNothingSkipsRecentMessages(t *testing.T) {
	fixture.Slow(t)
	natstest.Bubble(t, func(t *testing.T) {
		c := newLookupScene(t, func(config *natsjs.StreamConfig) { config.AllowAtomicPublish = true })
		time.Sleep(time.Hour)
		for i := 100; i < 180; i += 2 {
			forwardAll(t, c.s, orders(1, spooled(i, i+2)), 2)
		}
		loseAcks(t, c.s, orders(0, spooled(1, 3)))
		c.stop()
		ledger := c.store.Open("north")
		ledger.WithState(forward.Source{Topic: "orders"}, func(s *forward.State) {
			position := forward.DecodePosition(s.Stream)
			position.Published = 3
			s.Stream = position.Encode()
		})
		c.s, c.stop = startSender(t, c.j, Options{Stream: "EDGE", Network: distantNetwork{c.j.Network()}}, ledger)
		began := time.Now()
		sendAll(t, c.s, spooled(1, 3))
		if time.Since(began) > 3*maxOptionalTime {
			t.Errorf("the resend took %s", time.Since(began))
		}
		c.want(83, "")
		c.stop()
		time.Sleep(time.Second) // for the last write
	})
}
