package sidecar

import (
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/signature"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/streams"
)

// A tap is a network that counts what its connections carry.
type tap struct {
	sockets.Network
	dials, bytes, reports atomic.Int64
	requests              requestCounts
}

func (n *tap) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	n.dials.Add(1)
	return &tappedConn{Conn: c, tap: n}, nil
}

type tappedConn struct {
	net.Conn
	tap *tap

	mu      sync.Mutex
	partial []byte // of a written frame
}

func (c *tappedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.tap.bytes.Add(int64(n))
	return n, err
}

func (c *tappedConn) Write(p []byte) (int, error) {
	c.tap.bytes.Add(int64(len(p)))
	c.mu.Lock()
	for c.partial = append(c.partial, p...); len(c.partial) >= 4; {
		end := 4 + int(binary.BigEndian.Uint32(c.partial))
		if end > len(c.partial) {
			break
		}
		var req protocol.Command
		if req.Decode(c.partial[4:end]) == nil && req.RequestCode() == protocol.ReportEdge {
			c.tap.reports.Add(1)
		}
		c.tap.requests.add(req.RequestCode())
		c.partial = c.partial[end:]
	}
	c.mu.Unlock()
	return c.Conn.Write(p)
}

// startReporting runs a sidecar that signs its requests and forwards everything to the cluster.
func startReporting(t *testing.T, namesrv, id string, limits lanes.Profile) (*instance, *tap) {
	t.Helper()
	link := &tap{Network: network}
	sender, err := rocketmq.New(rocketmq.Options{
		NameServers: []string{namesrv}, Network: link, Signer: signature.NewSigner(signature.Credentials{AccessKey: "plant-gateways", SecretKey: "sesame"}),
	})
	if err != nil {
		t.Fatal(err)
	}
	return start(t, t.TempDir(), map[string]forward.Sender{"core": sender}, func(s *setup) {
		u := s.Upstreams["core"]
		u.Profiles, u.Backoff = map[string]lanes.Profile{lanes.DefaultProfile: limits}, forward.Backoff{Min: time.Second, Max: 15 * time.Second}
		s.EdgeID, s.Upstreams["core"] = id, u
	}), link
}

// noise returns a body that does not compress.
func noise(size int) string {
	body := make([]byte, size)
	for i := range body {
		body[i] = byte(noiseSource.Uint32())
	}
	return string(body)
}

var noiseSource = rand.New(rand.NewPCG(1, 2))

func (i *instance) usedToday() int64 { return i.sidecar.router.Lanes.Status().Upstreams[0].UsedToday }

func (c *cluster) caller() fleet.Caller {
	reader := newClient(c.t, c.namesrv)
	return func(ctx context.Context, req *protocol.Command) (*protocol.Command, error) {
		return reader.Call(ctx, c.address.String(), req)
	}
}

func (c *cluster) onlyEdge() fleet.Edge {
	c.t.Helper()
	edges, err := c.caller().List(deadline(c.t))
	if err != nil || len(edges) != 1 {
		c.t.Fatalf("edges: %+v, %v", edges, err)
	}
	return edges[0]
}

func TestTheCoreSeesBacklogAndDeadLettersAndThenSilence(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		edge, _ := startReporting(t, core.namesrv, "plant7", lanes.Profile{Rate: 400})
		edge.must("orders", strings.Repeat("x", 100<<10)) // above the broker's limit
		edge.parked("core", 1)
		for range 200 {
			edge.must("orders", noise(500))
		}
		time.Sleep(70 * time.Second)
		e := core.onlyEdge()
		if e.State != fleet.Online || e.Backlog == 0 || e.Backlog > 200 || e.OldestAge < 50*time.Second || e.DeadLetters != 1 || e.Forwarding != "throttled" ||
			e.Status != "degraded" || e.Problem == "" {
			t.Errorf("listed as %+v %+v", e, e.Figures)
		}
		edge.stop()
		time.Sleep(4 * time.Minute)
		core.stop()
		core.start()
		if after := core.onlyEdge(); after.State != fleet.Quiet || after.Silent < 4*time.Minute || after.DeadLetters != 1 {
			t.Errorf("after the core's restart: %+v %+v", after, after.Figures)
		}
	})
}

// A resettable is a network whose connections can be closed from outside, as by a proxy's restart.
type resettable struct {
	sockets.Network
	down atomic.Bool

	mu    sync.Mutex
	conns []net.Conn
}

func (n *resettable) Dial(ctx context.Context, address string) (net.Conn, error) {
	if n.down.Load() {
		return nil, net.ErrClosed
	}
	c, err := n.Network.Dial(ctx, address)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns = append(n.conns, c)
	}
	return c, err
}

func (n *resettable) reset() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		_ = c.Close()
	}
}

func TestTheCoreTellsAResetFromALostLinkAndFromAShutdown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		core, link := startCluster(t), &resettable{Network: network}
		edge := startIdleEdge(t, core.namesrv, &carrier{Network: link}, nil)
		wantAfter := func(d time.Duration, want fleet.State) {
			t.Helper()
			time.Sleep(d)
			if e := core.onlyEdge(); e.State != want {
				t.Fatalf("want %s, got %+v", want, e)
			}
		}
		wantAfter(10*time.Second, fleet.Online)
		link.reset()
		wantAfter(25*time.Second, fleet.Online)
		link.down.Store(true)
		link.reset()
		wantAfter(25*time.Second, fleet.Disconnected)
		link.down.Store(false)
		wantAfter(time.Minute, fleet.Online)
		edge.stop()
		wantAfter(25*time.Second, fleet.Stopped)
	})
}

func TestAReportFollowsAnOutage(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		edge, link := startReporting(t, core.namesrv, "plant7", lanes.Profile{DailyBudget: 1 << 20})
		time.Sleep(time.Minute)
		core.stop()
		edge.must("orders", "waiting")
		time.Sleep(10 * time.Second)
		before := link.reports.Load()
		core.start()
		time.Sleep(3 * time.Minute)
		if link.reports.Load() == before {
			t.Errorf("no report has followed the outage; the usual interval is %s", core.onlyEdge().Interval)
		}
	})
}

func TestTheCoreSeesALoss(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		edge, _ := startReporting(t, core.namesrv, "plant7", lanes.Profile{})
		edge.must("orders", "kept")
		for _, cause := range []streams.Cause{streams.Superseded, streams.Damaged} {
			if err := edge.sidecar.router.Streams.Lost(t.Context(), streams.Gap{Topic: "orders", To: 1, Count: 1, Cause: cause, Upstream: "core"}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Minute)
			if e, lost := core.onlyEdge(), cause != streams.Superseded; e.Gaps == 0 || (e.Lost == 1) != lost || (e.LossAge > 0) != lost {
				t.Errorf("after a gap of %s messages: %+v %+v", cause, e, e.Figures)
			}
		}
	})
}

func TestTheStatusSaysThatAnotherUserHasTheId(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		core := startCluster(t)
		req := protocol.NewRequest(protocol.ReportEdge, nil, (&fleet.Report{Edge: "plant7"}).Append(nil))
		req.AddField(fleet.FieldTopic, "orders")
		req.AddField(signature.AccessKey, "former")
		if _, err := core.caller()(deadline(t), req); err != nil {
			t.Fatal(err)
		}
		edge, _ := startReporting(t, core.namesrv, "plant7", lanes.Profile{})
		edge.must("orders", "still forwarded")
		time.Sleep(2 * time.Minute)
		if r := edge.sidecar.monitor.Snapshot(); !strings.Contains(r.Reason, fleet.ErrOtherUser.Error()) || r.Backlog != 0 {
			t.Errorf("backlog %d, problems %q", r.Backlog, r.Problems)
		}
		if _, err := core.caller().Forget(deadline(t), "plant7"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		if r := edge.sidecar.monitor.Snapshot(); len(r.Problems) > 0 || core.onlyEdge().User != "plant-gateways" {
			t.Errorf("after the id was freed: %q", r.Problems)
		}
	})
}

func TestReportsTakeAHundredthOfTheBudgetAndEndWithIt(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		const budget = 8 << 20
		core := startCluster(t)
		edge, link := startReporting(t, core.namesrv, "plant7", lanes.Profile{DailyBudget: budget})
		time.Sleep(time.Minute)
		e := core.onlyEdge()
		before := link.bytes.Load()
		time.Sleep(e.Interval)
		if perDay := (link.bytes.Load() - before) * int64(24*time.Hour/e.Interval); perDay == 0 || perDay > budget/100 {
			t.Fatalf("a report every %s takes %d bytes a day", e.Interval, perDay)
		}
		for _, size := range slices.Concat(slices.Repeat([]int{60 << 10}, budget/(64<<10)-1), slices.Repeat([]int{1 << 10}, 400)) {
			edge.must("orders", noise(size)) // only small messages use up the last of a budget
			time.Sleep(20 * time.Millisecond)
		}
		if used := edge.usedToday(); used < budget {
			t.Fatalf("only %d bytes were used", used)
		}
		if e = core.onlyEdge(); e.Problem != "budget-used" {
			t.Errorf("the last report does not show that the edge has stopped: %+v", e.Figures)
		}
		reports := link.reports.Load()
		time.Sleep(4 * e.Interval)
		if e = core.onlyEdge(); link.reports.Load() != reports || e.State != fleet.Quiet {
			t.Errorf("%d reports without a budget; listed as %+v", link.reports.Load()-reports, e)
		}
	})
}

// serveSilence accepts connections and never responds.
func serveSilence(t *testing.T) (addr string) {
	listener, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go func() { _, _ = io.Copy(io.Discard, c) }() // until the peer closes
		}
	}()
	return listener.Addr().String()
}

func TestFailedReportsAreNoMoreFrequentThanTheBudgetAllows(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		const budget = 1 << 20
		edge, link := startReporting(t, serveSilence(t), "plant7", lanes.Profile{DailyBudget: budget})
		time.Sleep(2 * time.Hour)
		if perDay := link.bytes.Load() * 12; perDay == 0 || perDay > budget/50 || edge.usedToday() < link.bytes.Load() {
			t.Errorf("failed reports take %d bytes a day; %d were charged", perDay, edge.usedToday())
		}
	})
}

func TestAReportInFlightDoesNotDelayAStop(t *testing.T) {
	bubble(t, func(t *testing.T) {
		edge, link := startReporting(t, serveSilence(t), "plant7", lanes.Profile{})
		time.Sleep(2100 * time.Millisecond)
		began := time.Now()
		edge.stop()
		if took := time.Since(began); link.bytes.Load() == 0 || took > time.Second {
			t.Errorf("the stop took %s, after %d bytes", took, link.bytes.Load())
		}
	})
}

// serveForeignCluster runs a name server whose only broker is itself, and which rejects all other requests.
func serveForeignCluster(t *testing.T, language protocol.Language) (addr string) {
	listener, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	addr = listener.Addr().String()
	route, err := protocol.Marshal(&protocol.TopicRouteData{BrokerDatas: []protocol.BrokerData{{BrokerName: "a", BrokerAddrs: map[int64]string{0: addr}}}})
	if err != nil {
		t.Fatal(err)
	}
	serve := func(c net.Conn) {
		var size uint32
		for binary.Read(c, binary.BigEndian, &size) == nil {
			var req protocol.Command
			frame := make([]byte, size)
			if _, err := io.ReadFull(c, frame); err != nil || req.Decode(frame) != nil {
				return
			}
			resp := protocol.NewResponse(protocol.RequestCodeNotSupported, "", nil, nil)
			if req.RequestCode() == protocol.GetRouteInfoByTopic {
				resp = protocol.NewResponse(protocol.Success, "", nil, route)
			}
			resp.Opaque, resp.Language = req.Opaque, language
			_, _ = c.Write(resp.AppendTo(nil)) // the next read fails too
		}
	}
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go serve(c)
		}
	}()
	return addr
}

func TestOtherBrokersGetNoReportsOrFew(t *testing.T) {
	fixture.Slow(t)
	for _, tt := range []struct {
		language    protocol.Language
		least, most int64
	}{{protocol.LanguageJava, 0, 0}, {protocol.ServerLanguage, 1, 5}} {
		bubble(t, func(t *testing.T) {
			addr := serveForeignCluster(t, tt.language)
			edge, link := startReporting(t, addr, "plant7", lanes.Profile{})
			time.Sleep(20 * time.Minute)
			status := edge.sidecar.router.Lanes.Status().Upstreams[0]
			if n := link.reports.Load(); n < tt.least || n > tt.most || status.State != lanes.Online || status.Failures != 0 {
				t.Errorf("language %v: %d reports; upstream %+v", tt.language, n, status)
			}
		})
	}
}
