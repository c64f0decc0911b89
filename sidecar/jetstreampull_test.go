package sidecar

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sockets"
	natsdriver "github.com/sluicemq/sluice/upstream/jetstream"
)

// A pullLoser is a network on which a pull request can vanish, as it does between two servers, and on which reads can be slow.
type pullLoser struct {
	sockets.Network
	losesNext atomic.Bool
	pulls     atomic.Int64
	perByte   atomic.Int64 // time.Duration
}

func (n *pullLoser) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return pullLoserConn{c, n}, nil
}

type pullLoserConn struct {
	net.Conn
	network *pullLoser
}

func (c pullLoserConn) Write(p []byte) (int, error) {
	const pull = "MSG.NEXT.COMMANDS.edge"
	if strings.Contains(string(p), pull) {
		c.network.pulls.Add(1)
		if c.network.losesNext.Swap(false) { // startPuller listens there, so the server does not respond
			return c.Conn.Write([]byte(strings.Replace(string(p), pull, "MSG.NEXT.COMMANDS.void", 1)))
		}
	}
	return c.Conn.Write(p)
}

func (c pullLoserConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 1000)])
	time.Sleep(time.Duration(int64(n) * c.network.perByte.Load()))
	return n, err
}

// startPuller runs a sidecar whose downlink has a consumer with some limits.
func startPuller(t *testing.T, hub *distantHub, wan *pullLoser, limits jetstream.ConsumerConfig) (*instance, jetstream.Consumer) {
	limits.Durable, limits.FilterSubject, limits.AckWait = "edge", "commands.0", 10*time.Minute
	consumer := sure(hub.js.CreateConsumer(deadline(t), "COMMANDS", limits))
	sure(hub.js.Conn().SubscribeSync("$JS.API.CONSUMER.MSG.NEXT.COMMANDS.void"))
	sender := sure(natsdriver.New(natsdriver.Options{URL: hub.url, Network: wan, Stream: "EDGE"}))
	return start(t, t.TempDir(), core(sender), func(o *setup) {
		o.Downlinks = downlink.Settings{"d": {Upstream: "core", Stream: "COMMANDS", From: "commands.0", To: "commands", Group: "edge"}}
	}), consumer
}

func TestJetStreamDownlinkReplacesALostPullWithinAMinute(t *testing.T) {
	for _, maxExpires := range []time.Duration{0, 10 * time.Second, 90 * time.Second, 2 * time.Minute} {
		t.Run(maxExpires.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				hub := startDistantHub(t, 200*time.Millisecond)
				wan := &pullLoser{Network: hub}
				wan.losesNext.Store(true)
				s, consumer := startPuller(t, hub, wan, jetstream.ConsumerConfig{MaxRequestExpires: maxExpires})
				for wan.losesNext.Load() {
					time.Sleep(10 * time.Millisecond)
				}
				sure(hub.js.Publish(deadline(t), "commands.0", []byte("stop")))
				time.Sleep(time.Minute)
				if d := s.downlink(); d.Stored != 1 || d.State != downlink.Online {
					t.Errorf("after a minute: %+v", d)
				}
				time.Sleep(3 * time.Minute)
				if n := sure(consumer.Info(deadline(t))).NumWaiting; n > 1 || s.downlink().State != downlink.Online {
					t.Errorf("%d pulls wait: %+v", n, s.downlink())
				}
			})
		})
	}
}

func TestJetStreamDownlinkWaitsForACommandThatTakesLongerThanAHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		hub := startDistantHub(t, 200*time.Millisecond)
		wan := &pullLoser{Network: hub}
		s, _ := startPuller(t, hub, wan, jetstream.ConsumerConfig{})
		time.Sleep(10 * time.Second)
		wan.perByte.Store(int64(5 * time.Millisecond))
		sure(hub.js.Publish(deadline(t), "commands.0", make([]byte, 30_000))) // 150 s
		time.Sleep(3 * time.Minute)
		if d, pulls := s.downlink(), wan.pulls.Load(); d.Stored != 1 || pulls != 2 {
			t.Errorf("after %d pulls: %+v", pulls, d)
		}
	})
}

func TestJetStreamDownlinkKeepsOnePullAfterALateExpiry(t *testing.T) {
	bubble(t, func(t *testing.T) {
		hub := startDistantHub(t, 200*time.Millisecond)
		pulls := sure(hub.js.Conn().SubscribeSync("$JS.API.CONSUMER.MSG.NEXT.COMMANDS.edge"))
		_, consumer := startPuller(t, hub, &pullLoser{Network: hub}, jetstream.ConsumerConfig{})
		fixture.Must(t, sure(pulls.NextMsg(time.Minute)).RespondMsg(&nats.Msg{Header: nats.Header{"Status": {"408"}}}))
		time.Sleep(2 * time.Minute)
		if n := sure(consumer.Info(deadline(t))).NumWaiting; n != 1 {
			t.Errorf("%d pulls wait", n)
		}
	})
}

func TestJetStreamDownlinkSaysThatOthersFillItsConsumer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		hub := startDistantHub(t, 200*time.Millisecond)
		s, consumer := startPuller(t, hub, &pullLoser{Network: hub}, jetstream.ConsumerConfig{MaxWaiting: 1})
		other := sure(consumer.Fetch(1, jetstream.FetchMaxWait(time.Minute)))
		await(t, "the cause in the status", func() bool { return strings.Contains(s.downlink().LastError, "MaxWaiting") })
		for range other.Messages() {
			t.Error("there is no command")
		}
	})
}
