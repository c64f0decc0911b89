package sidecar

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

const (
	packetHeader = 52   // bytes of IP and TCP
	packetBody   = 1400 // bytes
	pingBytes    = 155  // with TLS
	// noticedWithin is how long an idle edge may take to find that its broker has gone without a word.
	noticedWithin = 5 * time.Minute
)

// A carrier is a network that bills bytes as a mobile carrier does. It assumes an acknowledgement for each
// packet that the edge receives, and seven packets to open and close a connection.
type carrier struct {
	sockets.Network
	bytes atomic.Int64
	// A connection that was opened before the last call of cut gets no more data, and is never closed by its peer.
	cuts atomic.Int64
	down atomic.Bool // no connection can be opened
}

func (n *carrier) cut() { n.cuts.Add(1) }

// during waits, and returns the bytes of that time.
func (n *carrier) during(d time.Duration) int64 {
	before := n.bytes.Load()
	time.Sleep(d)
	return n.bytes.Load() - before
}

func (n *carrier) bill(bytes, headersPerPacket int) {
	n.bytes.Add(int64(bytes + (bytes+packetBody-1)/packetBody*packetHeader*headersPerPacket))
}

func (n *carrier) Dial(ctx context.Context, address string) (net.Conn, error) {
	if n.bytes.Add(7 * packetHeader); n.down.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &carrierConn{Conn: c, carrier: n, cuts: n.cuts.Load(), closed: make(chan struct{})}, nil
}

type carrierConn struct {
	net.Conn
	carrier *carrier
	cuts    int64
	closing atomic.Bool
	closed  chan struct{}
}

func (c *carrierConn) isCut() bool { return c.cuts != c.carrier.cuts.Load() }

func (c *carrierConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if timeout, ok := err.(net.Error); c.isCut() && (!ok || !timeout.Timeout()) { //nolint:errorlint // not wrapped
		<-c.closed
		return 0, net.ErrClosed
	}
	c.carrier.bill(n, 2)
	return n, err
}

func (c *carrierConn) Write(p []byte) (int, error) {
	if c.carrier.bill(len(p), 1); c.isCut() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *carrierConn) Close() error {
	if !c.closing.Swap(true) {
		close(c.closed)
	}
	return c.Conn.Close()
}

// An encrypted network has TLS on all its connections.
type encrypted struct {
	sockets.Network
	server, client *tls.Config
}

func (n encrypted) Listen(address string) (net.Listener, error) {
	l, err := n.Network.Listen(address)
	if err != nil {
		return nil, err
	}
	return tls.NewListener(l, n.server), nil
}

func (n encrypted) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	config := n.client.Clone()
	config.ServerName = netip.MustParseAddrPort(address).Addr().String()
	secure := tls.Client(c, config)
	return secure, secure.HandshakeContext(ctx)
}

func signingSender(namesrv string, link *carrier, secure *tls.Config) *rocketmq.Driver {
	return sure(rocketmq.New(rocketmq.Options{
		NameServers: []string{namesrv}, Network: link, TLS: secure,
		Signer: signature.NewSigner(signature.Credentials{AccessKey: "plant-gateways", SecretKey: "sesame"}),
	}))
}

// startIdleEdge runs a sidecar with a downlink for each of the given topics.
func startIdleEdge(t *testing.T, namesrv string, link *carrier, secure *tls.Config, downlinks ...string) *instance {
	t.Helper()
	return start(t, t.TempDir(), core(signingSender(namesrv, link, secure)), func(s *setup) {
		u := s.Upstreams["core"]
		u.Backoff = forward.Backoff{Min: time.Second, Max: 15 * time.Second}
		s.EdgeID, s.Upstreams["core"], s.Downlinks, s.DefaultQueues = "plant7-k2m4qx5a", u, downlink.Settings{}, 1
		for _, topic := range downlinks {
			s.Downlinks[topic] = downlink.Subscription{Upstream: "core", From: topic}
		}
	})
}

// setQueues creates a topic, or changes its number of queues.
func (c *cluster) setQueues(topic string, n int32) {
	h := protocol.CreateTopicRequest{
		Topic: topic, DefaultTopic: message.TopicAutoCreate, ReadQueueNums: n, WriteQueueNums: n,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG",
	}
	sure(newClient(c.t, c.namesrv).CallOK(deadline(c.t), c.address.String(), protocol.NewRequest(protocol.UpdateAndCreateTopic, &h, nil)))
	time.Sleep(time.Second) // for the name server
}

// wantCommandWithin sends a command to the last queue of the topic "commands", and waits for it at the edge.
func (i *instance) wantCommandWithin(t *testing.T, namesrv string, limit time.Duration) {
	t.Helper()
	p, stored := newProducer(t, namesrv), i.downlink().Stored
	queues := sure(p.Route(deadline(t), "commands")).Write
	sure(p.SendTo(deadline(t), queues[len(queues)-1], message.Message{Topic: "commands", Body: []byte("stop")}))
	p.Close(t.Context())
	time.Sleep(limit)
	if d := i.downlink(); d.Stored != stored+1 || d.State != downlink.Online {
		t.Errorf("%s after a command: %+v", limit, d)
	}
}

func (i *instance) upstreamState() lanes.State {
	return i.sidecar.router.Lanes.Status().Upstreams[0].State
}

// A spool's maintenance makes virtual time expensive, so whole nodes run only for the first idle minutes.
func TestAnIdleSidecarSendsOnlyReportsAndGetsPingsOnlyForADownlink(t *testing.T) {
	fixture.Slow(t)
	server, client := loopbackTLS()
	bubble(t, func(t *testing.T) {
		link := &carrier{Network: network}
		network = encrypted{network, server, client}
		hub := startCluster(t)
		hub.setQueues("commands", 8)
		edge := startIdleEdge(t, hub.namesrv, link, client, "commands")
		for _, topic := range numbered("t", 20) {
			edge.must(topic, "reading")
		}
		time.Sleep(10 * time.Second)
		if n := link.during(time.Minute); n > 2*pingBytes || edge.sidecar.Status().Backlog > 0 {
			t.Errorf("the first idle minute took %d bytes", n)
		}
		time.Sleep(2 * time.Minute) // other connections close
		wantDay := func(least, most int64) {
			t.Helper()
			if n := link.during(6*time.Minute) * 240; n < least || n > most || edge.upstreamState() != lanes.Online {
				t.Errorf("%d bytes a day; status %+v", n, edge.sidecar.router.Lanes.Status().Upstreams)
			}
		}
		reload := func(downlinks downlink.Settings, budget int64) {
			next := edge.sidecar.Settings()
			u := next.Upstreams["core"]
			u.Profiles = map[string]lanes.Profile{lanes.DefaultProfile: {DailyBudget: budget}}
			next.Downlinks, next.Upstreams = downlinks, map[string]lanes.Upstream{"core": u}
			edge.sidecar.Apply(next)
			time.Sleep(3 * time.Minute)
		}
		wantDay(550_000, 650_000)
		edge.wantCommandWithin(t, hub.namesrv, 100*time.Millisecond)
		reload(nil, 0)
		wantDay(0, 200_000)
		reload(downlink.Settings{"commands": {Upstream: "core", From: "commands"}}, 2_000_000)
		wantDay(250_000, 450_000)
	})
}

// actAsSluice makes a cluster respond to keep-alives and reports as a Sluice broker does.
func actAsSluice(c *clienttest.Cluster) {
	c.Control(protocol.Heartbeat, func(r clienttest.Request) clienttest.Verdict {
		r.Conn.AllowIdle(protocol.KeepAliveTimeout)
		resp := protocol.NewResponse(protocol.Success, "", nil, nil)
		resp.AddField(protocol.FieldKeepAlive, "1")
		if seconds, asked := r.Command.Fields.Get(fleet.FieldPing); asked {
			resp.AddField(fleet.FieldPing, string(seconds))
			interval := sure(time.ParseDuration(string(seconds) + "s"))
			r.Conn.Go(func(ctx context.Context) {
				ping := protocol.NewRequest(protocol.Heartbeat, nil, nil)
				ping.Coding = protocol.Binary
				for interval > 0 && wake.Sleep(ctx, interval) {
					_ = r.Conn.OneWay(ping)
				}
			})
		}
		return clienttest.Verdict{Answer: resp}
	})
	c.Control(protocol.ReportEdge, func(clienttest.Request) clienttest.Verdict { return clienttest.Refuse(protocol.Success, "") })
}

// noKeeper is a forward.Keeper without a spool or a disk.
type noKeeper struct{}

func (noKeeper) Fingerprint(forward.Source, int64) (int64, error) { return 0, forward.ErrGone }
func (noKeeper) KeepNotes([]forward.Note)                         {}
func (noKeeper) KeepRanges([]forward.Range)                       {}

// runWithoutSpool does what a sidecar does with a sender: it forwards a message of each topic, fetches the
// downlinks' topics, and verifies and reports each minute. It returns the number of fetched messages.
func runWithoutSpool(t *testing.T, sender *rocketmq.Driver, topics, downlinks []string) *atomic.Int64 {
	ledger := forward.NewLedger(forward.LedgerOptions{Edge: "plant7-k2m4qx5a", Keeper: noKeeper{}})
	ledger.OnLoss(func(s forward.Source) { t.Errorf("%v has lost messages", s) })
	sender.UseLedger(ledger)
	running(t, sender.Run)
	running(t, func(ctx context.Context) error {
		for ok := true; ok; ok = wake.Sleep(ctx, fleet.MinInterval) {
			if err := sender.Verify(ctx, topics[0]); err != nil && ctx.Err() == nil {
				return err
			}
			sender.SendReport(ctx, fleet.Figures{Version: "0.0.1234", Forwarding: "online", Status: "ok"}, fleet.Link{}, topics)
		}
		return nil
	})
	time.Sleep(time.Second)
	for _, topic := range topics {
		sure(forwardtest.Send(deadline(t), sender, forward.Batch{Source: forward.Source{Topic: topic}, Messages: []message.Message{{Topic: topic, Body: []byte("x")}}}))
	}
	settings, fetched := downlink.Settings{}, new(atomic.Int64)
	for _, topic := range downlinks {
		settings[topic] = downlink.Subscription{Upstream: "core", Sender: sender, From: topic}
	}
	running(t, sure(downlink.New(downlink.Options{
		Settings: settings, Edge: "plant7-k2m4qx5a", Flush: func(context.Context) error { return nil },
		Put: func(_ context.Context, _ string, ms []ingest.Message) error { fetched.Add(int64(len(ms))); return nil },
	})).Run)
	return fetched
}

func TestAnIdleDayCostsLittle(t *testing.T) {
	fixture.Slow(t)
	server, client := loopbackTLS()
	for _, tt := range []struct {
		name      string
		topics    int
		downlinks []string // of 8 queues each
		limit     int64
	}{
		{"Sluice", 1, nil, 200_000},
		{"Sluice, 200 topics and downlinks", 200, []string{"commands", "settings"}, 800_000},
		{"Sluice, three downlinks", 1, numbered("commands", 3), 800_000},
		{"Apache", 1, nil, 350_000},
		{"Apache, 200 topics and downlinks", 200, []string{"commands", "settings"}, 800_000},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				link := &carrier{Network: network}
				network = encrypted{network, server, client}
				hub := clienttest.NewOn(t, network, 1, 1)
				if strings.HasPrefix(tt.name, "Sluice") {
					actAsSluice(hub)
				}
				for _, topic := range tt.downlinks {
					hub.Broker("broker-a").CreateTopic(topic, 8)
				}
				fetched := runWithoutSpool(t, signingSender(hub.NameServers()[0], link, client), numbered("topic", tt.topics), tt.downlinks)
				time.Sleep(10 * time.Second)
				n := link.during(24 * time.Hour)
				if t.Logf("%d bytes", n); n > tt.limit {
					t.Errorf("the limit is %d", tt.limit)
				}
				for _, topic := range tt.downlinks {
					sure(newProducer(t, hub.NameServers()[0]).Send(deadline(t), &message.Message{Topic: topic, Body: []byte("stop")}))
				}
				if synctest.Wait(); fetched.Load() != int64(len(tt.downlinks)) {
					t.Errorf("%d commands have arrived at once", fetched.Load())
				}
			})
		})
	}
}

func TestAnIdleEdgeStaysOnlineAndAVanishedOneBecomesQuiet(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		hub, link := startCluster(t), &carrier{Network: network}
		edge, list := startIdleEdge(t, hub.namesrv, link, nil), hub.caller()
		for minute := range 7 {
			time.Sleep(time.Minute)
			if e := sure(list.List(deadline(t)))[0]; e.State != fleet.Online || e.Interval != fleet.IdleInterval || e.ReportAge > e.Interval {
				t.Fatalf("minute %d: %+v %+v", minute, e, e.Figures)
			}
		}
		edge.must("orders", noise(100<<10)) // above the broker's limit
		time.Sleep(fleet.MinInterval + time.Second)
		if e := hub.onlyEdge(); e.DeadLetters != 1 {
			t.Errorf("a minute after a change: %+v", e.Figures)
		}
		link.down.Store(true)
		link.cut()
		time.Sleep(noticedWithin)
		if state := edge.upstreamState(); state != lanes.Offline {
			t.Errorf("the edge says %s", state)
		}
		time.Sleep(3*fleet.IdleInterval - noticedWithin + time.Second)
		if e := hub.onlyEdge(); e.State != fleet.Quiet {
			t.Errorf("the core says %s", e.State)
		}
	})
}

func TestAnIdleEdgeFindsALossAndItsDownlinkAfterAnUnheardRestart(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		hub, link := startCluster(t), &carrier{Network: network}
		hub.setQueues("commands", 1)
		restore := hub.backup()
		edge := startIdleEdge(t, hub.namesrv, link, nil, "commands")
		topics := numbered("t", 3)
		for _, topic := range topics {
			edge.forward("core", topic, topic)
		}
		time.Sleep(3 * time.Minute)
		link.cut()
		restore()
		edge.wantCommandWithin(t, hub.namesrv, 40*time.Second)
		time.Sleep(time.Minute)
		for _, topic := range topics {
			if got := len(hub.read(topic)[0]); got != 1 {
				t.Errorf("topic %s has %d messages", topic, got)
			}
		}
	})
}

func TestAnIdleDownlinkFindsNewQueues(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		hub := startCluster(t)
		hub.setQueues("commands", 1)
		edge := startIdleEdge(t, hub.namesrv, &carrier{Network: network}, nil, "commands")
		time.Sleep(time.Minute)
		hub.setQueues("commands", 2)
		edge.wantCommandWithin(t, hub.namesrv, 31*time.Second)
	})
}

func TestABrokerRejectsAnInvalidPingInterval(t *testing.T) {
	bubble(t, func(t *testing.T) {
		hub := startCluster(t)
		c := newClient(t, hub.namesrv)
		for _, seconds := range []string{"-1", "0.001", "65536", "soon"} {
			req := protocol.NewRequest(protocol.Heartbeat, nil, []byte("{}"))
			req.AddField(protocol.FieldKeepAlive, "plant7")
			req.AddField(fleet.FieldPing, seconds)
			if resp := sure(c.Call(deadline(t), hub.address.String(), req)); resp.ResponseCode() != protocol.InvalidParameter {
				t.Errorf("%s: %v", seconds, resp.Err())
			}
		}
	})
}
