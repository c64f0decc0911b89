package sidecar

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/natstest"
	"github.com/sluicemq/sluice/namesrv"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	natsdriver "github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// A cluster is a name server and a broker of ours that can stop and start again
// with its store at its port.
type cluster struct {
	t       testing.TB
	dir     string
	namesrv string
	address netip.AddrPort
	broker  *broker.Broker
	spool   *spool.Spool
	stop    func()
	skew    time.Duration                       // of the broker's wall clock, from its next start
	step    atomic.Int64                        // ns that are added to it at once
	guard   func(*remoting.Conn) remoting.Guard // likewise; may be nil
}

func startCluster(t testing.TB) *cluster {
	t.Helper()
	n, err := namesrv.New(namesrv.Options{Listen: "127.0.0.1:0", Server: remoting.ServerOptions{Network: network}})
	if err != nil {
		t.Fatal(err)
	}
	running(t, n.Run)
	c := &cluster{t: t, dir: t.TempDir(), namesrv: n.Addr().String(), address: netip.MustParseAddrPort("127.0.0.1:0")}
	c.start()
	return c
}

// start runs the broker and waits until the name server has it.
func (c *cluster) start() {
	c.t.Helper()
	skew := c.skew
	now := func() time.Time { return time.Now().Add(skew + time.Duration(c.step.Load())) }
	sp, err := spool.Open(spool.Options{Dir: c.dir, Now: now, SegmentBytes: 1 << 20, MaxMessageBytes: 128 << 10})
	if err != nil {
		c.t.Fatal(err)
	}
	b, err := broker.New(broker.Options{
		Listen: c.address.String(), Network: network, Dir: c.dir, NameServers: []string{c.namesrv}, AutoCreateTopics: true,
		MaxMessageBytes: 64 << 10, FlushSync: true, Guard: c.guard, Now: now, Logger: slog.New(slog.DiscardHandler),
	}, sp)
	if err != nil {
		_ = sp.Close()
		c.t.Fatal(err)
	}
	c.broker, c.spool, c.address = b, sp, b.Addr()
	stopStore := running(c.t, sp.Run)
	stopBroker := running(c.t, b.Run)
	c.stop = sync.OnceFunc(func() { stopBroker(); stopStore() })
	c.t.Cleanup(c.stop)
	reader := newClient(c.t, c.namesrv)
	await(c.t, "the broker's registration", func() bool {
		route, err := reader.RefreshRoute(deadline(c.t), message.TopicAutoCreate)
		return err == nil && len(route.Write) > 0
	})
}

// read returns what a topic holds, queue by queue in order.
func (c *cluster) read(topic string) map[int32][]*message.Message {
	c.t.Helper()
	reader := newClient(c.t, c.namesrv)
	var route *client.Route
	await(c.t, "the name server to hear of "+topic, func() (known bool) {
		var err error
		route, err = reader.Route(deadline(c.t), topic)
		return err == nil
	})
	all := map[int32][]*message.Message{}
	for _, queue := range route.Read {
		for at := int64(0); ; {
			r, err := reader.Pull(deadline(c.t), client.PullRequest{Queue: queue, Group: "reader", Offset: at})
			if err != nil {
				c.t.Fatal(err)
			}
			all[queue.QueueID] = append(all[queue.QueueID], r.Messages...)
			if r.Status != client.PullFound {
				break
			}
			at = r.Next
		}
	}
	return all
}

// A jetStreamServer is a NATS server with a helper that reads its streams.
type jetStreamServer struct {
	*natstest.Server
	t testing.TB
}

func startJetStream(t testing.TB) *jetStreamServer {
	t.Helper()
	return &jetStreamServer{natstest.Start(t, network, &server.Options{JetStream: true}), t}
}

// read returns what the stream holds, in order.
func (j *jetStreamServer) read(stream string) (all []*jetstream.RawStreamMsg) {
	j.t.Helper()
	nc := j.Connect()
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		j.t.Fatal(err)
	}
	s, err := js.Stream(deadline(j.t), stream)
	if err != nil {
		j.t.Fatal(err)
	}
	state := s.CachedInfo().State
	for seq := max(state.FirstSeq, 1); seq <= state.LastSeq; seq++ {
		m, err := s.GetMsg(deadline(j.t), seq)
		if err != nil {
			j.t.Fatal(err)
		}
		all = append(all, m)
	}
	return all
}

// sentMessage is one that a producer was told is stored, in the order of that.
type sentMessage struct{ key, body string }

// sentOrder is what was acknowledged, by local queue and there by offset.
type sentOrder map[int32][]sentMessage

func (o sentOrder) note(t *testing.T, key, body string, queue int32, offset int64) {
	t.Helper()
	if offset != int64(len(o[queue])) {
		t.Fatalf("queue %d: offset %d was given where %d is due", queue, offset, len(o[queue]))
	}
	o[queue] = append(o[queue], sentMessage{key, body})
}

// produce sends n messages through either door at random, and single ones as
// well as batches.
func (o sentOrder) produce(t *testing.T, random *rand.Rand, s *instance, p *client.Producer, n int) {
	t.Helper()
	for range n {
		name := fmt.Sprintf("m-%d", random.Uint64())
		switch random.IntN(3) {
		case 0:
			r, err := p.Send(deadline(t), &message.Message{Topic: "orders", Body: []byte(name)})
			if err != nil {
				t.Fatal(err)
			}
			o.note(t, r.MessageID, name, r.Queue.QueueID, r.QueueOffset)
		case 1:
			at := s.must("orders", name, "X-Sluice-Ordering-Key", name[:4])
			o.note(t, at.ID, name, at.Queue, at.Offset)
		case 2:
			bodies := numbered(name, 10)
			for i, at := range s.mustLines("orders", name, bodies...) {
				o.note(t, at.ID, bodies[i], at.Queue, at.Offset)
			}
		}
	}
}

// TestRealUpstreamsGetEverythingInOrder runs one sidecar between real producers
// and both kinds of upstream, each of which is away for a while, and restarts
// the sidecar in between.
func TestRealUpstreamsGetEverythingInOrder(t *testing.T) {
	fixture.Slow(t)
	bubble(t, testRealUpstreamsGetEverythingInOrder)
}

func testRealUpstreamsGetEverythingInOrder(t *testing.T) {
	core, jet, dir := startCluster(t), startJetStream(t), t.TempDir()
	senders := func() map[string]forward.Sender {
		toCore, err := rocketmq.New(rocketmq.Options{NameServers: []string{core.namesrv}, Network: network, Timeout: 3 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		toJet, err := natsdriver.New(natsdriver.Options{URL: jet.URL(), Network: network, Stream: "EDGE", Subject: "edge.{topic}", Create: &natsdriver.StreamOptions{}})
		if err != nil {
			t.Fatal(err)
		}
		return map[string]forward.Sender{"core": toCore, "jet": toJet}
	}
	sent, random := sentOrder{}, rand.New(rand.NewPCG(1, 0))
	s := start(t, dir, senders(), nil)
	produce := func(n int) {
		t.Helper()
		sent.produce(t, random, s, newProducer(t, s.sidecar.RocketMQAddr().String()), n)
	}
	produce(60)
	core.stop()
	produce(60)
	jet.Stop()
	produce(30)
	if status, text := s.get("/readyz"); status != 200 {
		t.Errorf("not ready although only the upstreams are away: %s", text)
	}
	s.stop()
	s = start(t, dir, senders(), nil)
	produce(30)
	core.start()
	jet.Restart()
	produce(60)
	s.drained("core", "orders")
	s.drained("jet", "orders")
	checkCluster(t, core.read("orders"), sent)
	checkStream(t, jet.read("EDGE"), sent)
}

// checkCluster wants each local queue in one queue upstream, in order once
// doubles are dropped by their unique keys.
func checkCluster(t *testing.T, stored map[int32][]*message.Message, sent sentOrder) {
	t.Helper()
	doubles := 0
	for queue, want := range sent {
		var got []sentMessage
		seen := map[string]bool{}
		for _, m := range stored[queue] {
			key, _ := m.Property(message.PropertyUniqueKey)
			if seen[key] {
				doubles++
				continue
			}
			seen[key] = true
			got = append(got, sentMessage{key, string(m.Body)})
		}
		if !slices.Equal(got, want) {
			t.Errorf("broker: queue %d has %d messages %.300v, want %d: %.300v", queue, len(got), got, len(want), want)
		}
	}
	t.Logf("broker: %d doubles", doubles)
}

// checkStream wants the messages of each local queue in order; the stream drops
// doubles itself.
func checkStream(t *testing.T, stored []*jetstream.RawStreamMsg, sent sentOrder) {
	t.Helper()
	got := map[int32][]sentMessage{}
	for _, m := range stored {
		local, _, _ := strings.Cut(m.Header.Get(natsdriver.HeaderOrigin), "/")
		queue, err := strconv.Atoi(local)
		if err != nil || m.Subject != "edge.orders" {
			t.Fatalf("stream: message %d has subject %q and headers %v", m.Sequence, m.Subject, m.Header)
		}
		got[int32(queue)] = append(got[int32(queue)], sentMessage{m.Header.Get(jetstream.MsgIDHeader), string(m.Data)})
	}
	for queue, want := range sent {
		if !slices.Equal(got[queue], want) {
			t.Errorf("stream: queue %d has %d messages %.300v, want %d: %.300v", queue, len(got[queue]), got[queue], len(want), want)
		}
	}
}

// TestBrokersRefusalsAreParked lets a real broker refuse what is larger than it
// takes.
func TestBrokersRefusalsAreParked(t *testing.T) {
	fixture.Slow(t)
	bubble(t, testBrokersRefusalsAreParked)
}

func testBrokersRefusalsAreParked(t *testing.T) {
	core := startCluster(t)
	sender, err := rocketmq.New(rocketmq.Options{NameServers: []string{core.namesrv}, Network: network})
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, t.TempDir(), map[string]forward.Sender{"core": sender}, oneQueue(10))
	s.mustLines("orders", "", "a", strings.Repeat("x", 100<<10), "b")
	s.drained("core", "orders")
	var got []string
	for _, queue := range core.read("orders") {
		for _, m := range queue {
			got = append(got, string(m.Body))
		}
	}
	if !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the broker has %.100q", got)
	}
	if parked := s.parked("core", 1); len(parked[0].Body) != 100<<10 {
		t.Errorf("a message of %d bytes is parked", len(parked[0].Body))
	}
}

// TestSidecarStopsWhileItsUpstreamHangs: an upstream that takes connections and
// never answers must not keep a process from stopping.
func TestSidecarStopsWhileItsUpstreamHangs(t *testing.T) {
	bubble(t, testSidecarStopsWhileItsUpstreamHangs)
}

func testSidecarStopsWhileItsUpstreamHangs(t *testing.T) {
	up := newScript(func(int, string, []message.Message) verdict { return verdict{hang: true} })
	s := start(t, t.TempDir(), map[string]forward.Sender{"up": up}, nil)
	s.must("orders", "x")
	up.until(t, "a batch under way", func() bool { return up.calls > 0 })
	stopped := make(chan struct{})
	go func() { s.stop(); close(stopped) }()
	select {
	case <-stopped:
	case <-deadline(t).Done():
		t.Fatal("the sidecar does not stop")
	}
}
