package sidecar

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	natsdriver "github.com/sluicemq/sluice/upstream/jetstream"
)

// A distantHub is a JetStream server with the streams EDGE and COMMANDS, at the far end of a metered link.
type distantHub struct {
	sockets.Network // of the edge
	site            *memnet.Site
	url             string
	js              jetstream.JetStream
	stream          jetstream.Stream // EDGE
	bytes           atomic.Int64
}

var hubAddr, edgeAddr = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")

// onHubPort listens on a fixed port, which a memnet.Host requires.
type onHubPort struct{ *memnet.Host }

func (h onHubPort) Listen(string) (net.Listener, error) { return h.Host.Listen("10.0.0.1:4222") }

func startDistantHub(t *testing.T, roundTrip time.Duration) *distantHub {
	h := &distantHub{site: memnet.NewSite(0)}
	h.site.Delay(hubAddr, edgeAddr, roundTrip/2)
	h.site.Delay(edgeAddr, hubAddr, roundTrip/2)
	s := natstest.Start(t, onHubPort{h.site.Boot(hubAddr)}, &server.Options{JetStream: true})
	h.Network, h.url, h.js = h.site.Boot(edgeAddr), s.URL(), sure(jetstream.New(s.Connect()))
	sure(h.js.CreateStream(deadline(t), jetstream.StreamConfig{Name: "COMMANDS", Subjects: []string{"commands.>"}, Storage: jetstream.MemoryStorage}))
	h.stream = sure(h.js.CreateStream(deadline(t), jetstream.StreamConfig{
		Name: "EDGE", Subjects: []string{"sluice.>"}, Storage: jetstream.MemoryStorage, AllowAtomicPublish: true,
	}))
	return h
}

func (h *distantHub) senders() map[string]forward.Sender {
	return map[string]forward.Sender{"core": sure(natsdriver.New(natsdriver.Options{URL: h.url, Network: h, Stream: "EDGE"}))}
}

func (h *distantHub) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := h.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return billedConn{c, &h.bytes}, nil
}

// A billedConn counts each transfer as a TLS record in a packet, and an acknowledgement for each one that the edge
// receives. A response acknowledges its request.
type billedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c billedConn) bill(n, packets int) {
	const tlsRecord, packetHeaders = 22, 52
	c.bytes.Add(int64(n + tlsRecord + packets*packetHeaders))
}

func (c billedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.bill(n, 2)
	return n, err
}

func (c billedConn) Write(p []byte) (int, error) {
	c.bill(len(p), 1)
	return c.Conn.Write(p)
}

func TestAtomicBatchesOfAllQueuesShareARoundTrip(t *testing.T) {
	fixture.Slow(t)
	const roundTrip, perQueue = 200 * time.Millisecond, 4000
	for queues, want := range map[int]uint64{4: 3500, 16: 12_000} {
		bubble(t, func(t *testing.T) {
			hub := startDistantHub(t, roundTrip)
			heal := hub.site.Block(edgeAddr, hubAddr)
			s := start(t, t.TempDir(), hub.senders(), func(o *setup) {
				u := o.Upstreams["core"]
				u.Limit = spool.Limit{Messages: 4096, Bytes: 4 << 20}
				o.Upstreams["core"] = u
			})
			for q := range queues {
				for part := range slices.Chunk(numbered("reading", perQueue), 1000) {
					s.mustLines(fmt.Sprint("t", q), "k", part...)
				}
			}
			heal()
			var stored []uint64 // after each round trip
			for len(stored) == 0 || stored[len(stored)-1] < uint64(queues*perQueue) {
				if time.Sleep(roundTrip); len(stored) > 200 {
					t.Fatalf("stored %v", stored)
				}
				stored = append(stored, sure(hub.stream.Info(deadline(t))).State.Msgs)
			}
			var best uint64
			for i := 2; i < len(stored); i++ {
				best = max(best, (stored[i]-stored[i-2])/2)
			}
			if best < want {
				t.Errorf("%d messages per round trip with %d queues: %v", best, queues, stored)
			}
		})
	}
}

// It runs only the sender and the downlinks, because a day of a whole sidecar's timers takes too long.
func TestIdleJetStreamUpstreamIsQuietForADay(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		hub, commands := startDistantHub(t, 200*time.Millisecond), make(chan string, 1)
		sender, settings := hub.senders()["core"], downlink.Settings{}
		subscription := func(n int) downlink.Subscription {
			return downlink.Subscription{Upstream: "core", Sender: sender, Stream: "COMMANDS", From: fmt.Sprint("commands.", n), To: "commands"}
		}
		settings["d0"] = subscription(0)
		running(t, sender.Run)
		links := sure(downlink.New(downlink.Options{
			Settings: settings, Edge: "e", Flush: func(context.Context) error { return nil },
			Put: func(_ context.Context, _ string, messages []ingest.Message) error {
				commands <- string(messages[0].Body)
				return nil
			},
		}))
		running(t, links.Run)
		wantDay := func(limit int64) {
			time.Sleep(time.Minute)
			before := hub.bytes.Load()
			time.Sleep(24 * time.Hour)
			used := hub.bytes.Load() - before
			t.Logf("%d bytes in a day", used)
			if used > limit {
				t.Errorf("the limit is %d", limit)
			}
		}
		wantDay(800_000)
		sent := time.Now()
		sure(hub.js.Publish(deadline(t), "commands.0", []byte("open")))
		if got := <-commands; got != "open" || time.Since(sent) > time.Second {
			t.Errorf("got %q after %s", got, time.Since(sent))
		}
		three := downlink.Settings{"d0": subscription(0), "d1": subscription(1), "d2": subscription(2)}
		links.Apply(three)
		wantDay(800_000 + 2*400_000)
		sender.Features().Link.SetDailyBudget(2_000_000)
		time.Sleep(time.Hour) // for the waiting pulls
		wantDay(600_000)
		links.Apply(nil)
		wantDay(220_000)
	})
}

func TestIdleJetStreamDownlinkFindsADeadLinkAndADeletedConsumer(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		hub := startDistantHub(t, 200*time.Millisecond)
		s := start(t, t.TempDir(), hub.senders(), func(o *setup) {
			o.Downlinks = downlink.Settings{"d": {Upstream: "core", Stream: "COMMANDS", From: "commands.0", To: "commands", Group: "edge"}}
		})
		time.Sleep(time.Minute)
		if err := hub.js.DeleteConsumer(deadline(t), "COMMANDS", "edge"); err != nil {
			t.Fatal(err)
		}
		sure(hub.js.Publish(deadline(t), "commands.0", []byte("first")))
		s.wantCommands("first")
		time.Sleep(time.Minute)

		heal := hub.site.Block(hubAddr, edgeAddr)
		time.Sleep(42 * time.Second)
		if d := s.downlink(); d.State != downlink.Offline || !strings.Contains(d.LastError, "not connected") {
			t.Errorf("%+v", d)
		}
		heal()
		sure(hub.js.Publish(deadline(t), "commands.0", []byte("second")))
		s.wantCommands("first", "second")
	})
}

// twoEntrances leads each address to one server, over a carrier of its own.
type twoEntrances struct {
	sockets.Network
	server string
	links  map[string]*carrier
	last   atomic.Pointer[carrier]
}

func (n *twoEntrances) Dial(ctx context.Context, address string) (net.Conn, error) {
	n.last.Store(n.links[address])
	return n.links[address].Dial(ctx, n.server)
}

func TestIdleJetStreamDownlinkLeavesASilentServer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		hub := startDistantHub(t, 200*time.Millisecond)
		wan := &twoEntrances{
			Network: hub, server: strings.TrimPrefix(hub.url, "nats://"),
			links: map[string]*carrier{"a:4222": {Network: hub}, "b:4222": {Network: hub}},
		}
		sender := sure(natsdriver.New(natsdriver.Options{URL: "nats://a:4222,nats://b:4222", Network: wan, Stream: "EDGE"}))
		s := start(t, t.TempDir(), core(sender), func(o *setup) {
			u := o.Upstreams["core"]
			u.Backoff = forward.Backoff{Min: time.Second, Max: 15 * time.Second}
			o.Upstreams["core"] = u
			o.Downlinks = downlink.Settings{"d": {Upstream: "core", Stream: "COMMANDS", From: "commands.0", To: "commands"}}
		})
		time.Sleep(5 * time.Second)
		for round := range int64(4) {
			silent := wan.last.Load()
			silent.down.Store(true)
			silent.cut()
			sure(hub.js.Publish(deadline(t), "commands.0", []byte("stop")))
			time.Sleep(42 * time.Second)
			if d := s.downlink(); d.Stored != round+1 {
				t.Fatalf("round %d: %+v", round, d)
			}
			silent.down.Store(false)
		}
	})
}
