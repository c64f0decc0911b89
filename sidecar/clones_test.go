package sidecar

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	natsdriver "github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// A hub is an upstream of clones.
type hub struct {
	sender func(sockets.Network) forward.Sender
	bodies func() []string // of the topic "orders"
}

func sluiceHub(t *testing.T) hub {
	core := startCluster(t)
	return hub{rocketMQOver(core.namesrv), func() []string { return core.bodies("orders") }}
}

func sidecarHub(t *testing.T) hub {
	site, up := upstreamOf(t, oneQueue(10))
	return hub{rocketMQOver(site.sidecar.RocketMQAddr().String()), func() (all []string) {
		for _, m := range up.of("orders/0") {
			all = append(all, m.body)
		}
		return all
	}}
}

func rocketMQOver(address string) func(sockets.Network) forward.Sender {
	return func(n sockets.Network) forward.Sender {
		return sure(rocketmq.New(rocketmq.Options{NameServers: []string{address}, Network: n}))
	}
}

func jetStreamHub(t *testing.T) hub {
	j := startJetStream(t)
	config := jetstream.StreamConfig{Name: "S", Subjects: []string{"sluice.>"}, Duplicates: 24 * time.Hour}
	sure(sure(jetstream.New(j.Connect())).CreateStream(deadline(t), config))
	sender := func(n sockets.Network) forward.Sender {
		return sure(natsdriver.New(natsdriver.Options{URL: j.URL(), Stream: "S", Network: n}))
	}
	return hub{sender, func() (all []string) {
		for _, m := range j.read("S") {
			all = append(all, string(m.Data))
		}
		return all
	}}
}

func forEachHub(t *testing.T, test func(*testing.T, hub)) {
	for name, start := range map[string]func(*testing.T) hub{"sluice": sluiceHub, "sidecar": sidecarHub, "jetstream": jetStreamHub} {
		t.Run(name, func(t *testing.T) { bubble(t, func(t *testing.T) { test(t, start(t)) }) })
	}
}

// A badLink is a network whose connections can be slow, lose responses and break.
type badLink struct {
	sockets.Network
	down, deaf atomic.Bool
	perKB      atomic.Int64 // time.Duration

	mu    sync.Mutex
	conns []net.Conn
}

func (l *badLink) Dial(ctx context.Context, address string) (net.Conn, error) {
	if l.down.Load() {
		return nil, net.ErrClosed
	}
	c, err := l.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = append(l.conns, c)
	return badConn{c, l}, nil
}

// set breaks all connections, and lets new ones be made or not.
func (l *badLink) set(up bool) {
	l.down.Store(!up)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		_ = c.Close()
	}
	l.conns = nil
	l.deaf.Store(false)
}

type badConn struct {
	net.Conn
	link *badLink
}

func (c badConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.link.deaf.Load() {
			return n, err
		}
	}
}

func (c badConn) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(c.link.perKB.Load()) * time.Duration(len(p)>>10))
	return c.Conn.Write(p)
}

// A host runs a sidecar on one copy of a data directory.
type host struct {
	*instance
	hub     hub
	dir, id string
	link    *badLink
}

func newHost(t *testing.T, h hub) *host {
	return &host{hub: h, dir: t.TempDir(), link: &badLink{Network: network}}
}

func (h *host) boot(t *testing.T) *host {
	h.instance = start(t, h.dir, map[string]forward.Sender{"hub": h.hub.sender(h.link)}, func(s *setup) {
		u := s.Upstreams["hub"]
		u.Backoff = forward.Backoff{Min: time.Second, Max: time.Second, Random: func() float64 { return 0.5 }}
		s.EdgeID, s.DefaultQueues, s.Upstreams["hub"] = h.id, 1, u
	})
	return h
}

// clone stops the host and returns a copy that has not started.
func (h *host) clone(t *testing.T) *host {
	h.stop()
	c := newHost(t, h.hub)
	if err := os.CopyFS(c.dir, os.DirFS(h.dir)); err != nil {
		t.Fatal(err)
	}
	return c
}

// awaitDelivery is a cheaper drained for waits that span the sender's timeouts.
func (h *host) awaitDelivery() {
	h.t.Helper()
	for range 60 {
		if time.Sleep(time.Second); h.backlog("hub", "orders") == 0 {
			return
		}
	}
	h.t.Fatalf("the backlog stays: %q", h.sidecar.Status().Problems)
}

func wantCloned(t *testing.T, want bool, hosts ...*host) {
	t.Helper()
	for n, h := range hosts {
		if h.hasProblem("edge-cloned") != want {
			t.Errorf("host %d has the problems %q", n, h.sidecar.Status().Problems)
		}
	}
}

func TestClonesSaySoUntilOneGetsItsOwnID(t *testing.T) {
	fixture.Slow(t)
	forEachHub(t, func(t *testing.T, hub hub) {
		a := newHost(t, hub).boot(t)
		b := a.clone(t)
		a.boot(t)
		time.Sleep(30 * time.Second)
		b.boot(t)
		time.Sleep(5 * time.Second)
		wantCloned(t, true, a, b)

		b.link.set(false)
		b.must("orders", "backlog")
		b.stop()
		b.link.set(true)
		b.id = "its-own"
		b.boot(t)
		sure(a.sidecar.router.Edge.Clones().(health.Dismisser).DismissProblems(""))
		time.Sleep(10 * time.Second)
		wantHealthy(t, a.instance, b.instance)
		if got := hub.bodies(); !slices.Equal(got, []string{"backlog"}) {
			t.Errorf("the hub has %q", got)
		}
	})
}

func TestASluiceBrokerShowsClonesThatConnectInTurns(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		a := newHost(t, sluiceHub(t)).boot(t)
		b := a.clone(t)
		hosts := []*host{a.boot(t), b.boot(t)}
		for turn := range 4 {
			hosts[1-turn%2].link.set(false)
			hosts[turn%2].link.set(true)
			hosts[turn%2].must("orders", "x")
			time.Sleep(90 * time.Second)
		}
		wantCloned(t, true, a, b)
	})
}

func TestARestartAMoveAndARestoreAreNoClones(t *testing.T) {
	fixture.Slow(t)
	forEachHub(t, func(t *testing.T, hub hub) {
		h := newHost(t, hub).boot(t)
		backup := h.clone(t)
		for _, next := range []func() *host{
			func() *host { return h }, func() *host { h.stop(); return h }, func() *host { return h.clone(t) }, func() *host { h.stop(); return backup },
		} {
			h = next().boot(t)
			for range 2 {
				h.must("orders", "x")
				time.Sleep(5 * time.Second)
				wantCloned(t, false, h)
				h.link.set(true)
			}
		}
	})
}

func TestJetStreamStoresARepeatedIDOnceAndARetryFromAnotherHostToo(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		hub := jetStreamHub(t)
		h := newHost(t, hub).boot(t)
		for range 2 {
			h.must("orders", "repeated", "X-Sluice-Id", "1")
			h.awaitDelivery()
			h.stop()
			h.boot(t)
		}
		time.Sleep(time.Second)
		h.link.deaf.Store(true)
		h.must("orders", "chosen id", "X-Sluice-Id", "2")
		h.must("orders", "generated id")
		time.Sleep(time.Second)
		h.link.set(false)
		h.clone(t).boot(t).awaitDelivery()
		if got := hub.bodies(); !slices.Equal(got, []string{"repeated", "chosen id", "generated id"}) {
			t.Errorf("the stream has %q", got)
		}
	})
}

func TestClonesOnSlowLinksDoNotFenceEachOtherForEver(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		a := newHost(t, sluiceHub(t))
		a.link.set(false)
		a.boot(t).must("orders", noise(8<<10))
		b := a.clone(t)
		a.link.set(true)
		for _, h := range []*host{a, b} {
			h.link.perKB.Store(int64(time.Second / 2))
			h.boot(t)
			time.Sleep(2 * time.Second)
		}
		a.awaitDelivery()
		b.awaitDelivery()
	})
}

// TestModelOfTwoClones gives two clones the same messages at the same instants, while their links fail. Only a
// property, which no id or fingerprint covers, could tell those apart, so the test counts them.
func TestModelOfTwoClones(t *testing.T) {
	fixture.Slow(t)
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			forEachHub(t, func(t *testing.T, hub hub) { runClones(t, hub, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runClones(t *testing.T, hub hub, rng *rand.Rand) {
	sent, keys := map[string]int{}, message.NewUniqueKeys(netip.MustParseAddr("172.17.0.2"), 1, time.Now)
	send := func(hosts ...*host) {
		body := fmt.Sprint("message ", len(sent))
		id := []string{body, keys.Next()}[rng.IntN(2)]
		var sends sync.WaitGroup
		for _, h := range hosts {
			sends.Go(func() { h.must("orders", body, "X-Sluice-Id", id) })
		}
		sends.Wait()
		sent[body] = len(hosts)
	}
	image := newHost(t, hub).boot(t)
	send(image)
	image.awaitDelivery()
	image.link.set(false)
	send(image)
	hosts := []*host{image.clone(t).boot(t), image.boot(t)}
	for range 60 {
		n := rng.IntN(2)
		switch h := hosts[n]; rng.IntN(12) {
		case 0:
			h.link.set(false)
		case 1, 2:
			h.link.set(true)
		case 3:
			h.link.deaf.Store(true)
		case 4:
			hosts[n] = h.clone(t).boot(t) // it moves
		case 5:
			send(h)
			send(hosts[1-n]) // the offsets stay equal
		default:
			send(hosts...)
		}
		time.Sleep(time.Duration(rng.IntN(3)) * time.Second)
	}
	for _, h := range hosts {
		h.link.set(true)
	}
	for _, h := range hosts {
		h.awaitDelivery()
	}
	time.Sleep(time.Second)
	for _, body := range hub.bodies() {
		sent[body]--
	}
	for body, missing := range sent {
		if missing > 0 {
			t.Errorf("%d of %q are lost", missing, body)
		}
	}
}
