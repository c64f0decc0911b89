package edgerole

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/fleet/enroll"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/upstream"
)

// A shop is the sidecar of an enrolled edge, and a local producer.
type shop struct {
	*nodetest.Node
	t        *testing.T
	client   *client.Client
	producer *client.Producer
}

func (c *core) startShop(id *enroll.Identity, dir string, settings ...string) *shop {
	network := c.enroll(id).(tunnels)
	return c.runShop(network, network.Network, dir, append(settings, "sidecar.edge_id="+id.Edge, directUpstream)...)
}

// runShop starts a sidecar on the newest host, which it uses through network.
func (c *core) runShop(network, host sockets.Network, dir string, settings ...string) *shop {
	input := c.last.String() + ":9876"
	s := &shop{t: c.t, Node: nodetest.Start(c.t, network, dir, append([]string{
		"roles=[sidecar]", "sidecar.inputs.http.listen=", "sidecar.inputs.rocketmq.listen=" + input, "sidecar.inputs.rocketmq.anonymous=true",
	}, settings...)...)}
	s.client, s.producer = connect(c.t, client.Options{NameServers: []string{input}, Network: host})
	return s
}

func commit(context.Context, *client.Message) client.TransactionState { return client.Commit }

func connect(t *testing.T, o client.Options) (*client.Client, *client.Producer) {
	o.Logger = slog.New(slog.DiscardHandler)
	c, err := client.Connect(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // its server may have stopped
	p, err := c.NewProducer(client.ProducerOptions{Group: "app", Checker: client.CheckFunc(commit)})
	if err != nil {
		t.Fatal(err)
	}
	return c, p
}

func (s *shop) send(topic, body string, options ...client.MessageOption) {
	s.t.Helper()
	if _, err := s.producer.Send(s.t.Context(), client.NewMessage(topic, []byte(body), options...)); err != nil {
		s.t.Fatal(err)
	}
}

// after returns the status after some time.
func (s *shop) after(d time.Duration) *status.Report {
	time.Sleep(d)
	return s.Sidecar().Status()
}

func (c *core) wantStored(topic string, want ...string) {
	c.t.Helper()
	if got := slices.Sorted(slices.Values(bodies(c.stored(topic)))); !slices.Equal(got, want) {
		c.t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

func (c *core) wantNoDenial() {
	c.t.Helper()
	log := c.Log.String()
	if n := c.Broker().Statistics(0).Denied; n > 0 || strings.Contains(log, "denied") || strings.Contains(log, "refused") {
		c.t.Errorf("the core has denied a request; the broker counts %d", n)
	}
}

func TestTheRoleSufficesForASidecar(t *testing.T) {
	fixture.Slow(t)
	for _, topics := range [][]string{{"*"}, {"orders", "rpc*"}} {
		t.Run(topics[0], func(t *testing.T) {
			fixture.Bubble(t, func(t *testing.T) { testTheRoleSuffices(t, topics) })
		})
	}
}

func testTheRoleSuffices(t *testing.T, topics []string) {
	c := startCore(t)
	c.enroll(identity("shop"))
	for _, tag := range []string{"shop", "shop-7.eu", "shop"} {
		c.admin.must(send(protocol.SendMessageV2, "commands", "open", message.PropertyTags, tag))
	}
	id := identity("shop-7.eu")
	id.Send = topics
	s := c.startShop(id, t.TempDir(), "sidecar.downlinks.in={upstream: core, from: commands, to: in, ttl: 24h}",
		"sidecar.streams=[{name: brief, topics: [orders], ttl: 1m}]")
	time.Sleep(4 * time.Minute) // idle, and without a topic

	s.send("orders", "first")
	s.send("orders", "later", client.WithDelay(10*time.Second))
	s.send(message.TopicTrace, "trace")
	if _, err := s.producer.SendTransaction(t.Context(), client.NewMessage("orders", []byte("committed")), commit); err != nil {
		t.Fatal(err)
	}
	c.wantReply(s)
	time.Sleep(time.Minute)
	c.wantNoDenial()
	c.Stop()
	s.send("orders", "expires")
	time.Sleep(2 * time.Minute)
	c.start()
	c.admin.must(send(protocol.SendMessageV2, "commands", "close", message.PropertyTags, "all"))
	r := s.after(6 * time.Minute)

	c.wantStored("orders", "committed", "first", "later")
	c.wantStored(message.TopicTrace, "trace")
	if gaps := c.stored("SLUICE_GAPS"); len(gaps) != 1 || property(gaps[0], cargo.PropertyEdge) != id.Edge {
		t.Errorf("gap records: %q", bodies(gaps))
	}
	if d := r.Downlinks[0]; r.Backlog != 0 || d.State != "online" || d.Stored != 2 {
		t.Errorf("backlog %d, downlink %+v, problems %q", r.Backlog, d, r.Problems)
	}
	if edges := c.Broker().Edges().List(); len(edges) != 2 || !edges[0].Awaited || edges[1].Gaps != 1 {
		t.Errorf("the core lists %+v", edges)
	}
	s.send("orders", "last")
	time.Sleep(time.Minute)
	s.wantReconciled()
	c.wantNoDenial()
}

// wantReply has a client of the core reply to a request of the shop.
func (c *core) wantReply(s *shop) {
	_, server := connect(c.t, client.Options{NameServers: []string{nameServer}, Network: c.newHost(), Signer: signer("admin")})
	replied := make(chan error, 1)
	go func() {
		request := c.stored("rpc")[0]
		replied <- server.Reply(c.t.Context(), request, []byte("pong"))
	}()
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	defer cancel()
	reply, err := s.producer.Request(ctx, client.NewMessage("rpc", []byte("ping")))
	if failure := <-replied; err != nil || failure != nil || string(reply.Body) != "pong" {
		c.t.Errorf("request: %v; reply: %v", err, failure)
	}
}

func (s *shop) wantReconciled() {
	w := httptest.NewRecorder()
	s.ControlHandler().ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v1/reconcile", strings.NewReader("{}")))
	var result upstream.Reconciliation
	equal := int64(0)
	err := json.Unmarshal(w.Body.Bytes(), &result)
	for _, q := range result.Queues {
		if equal += q.Counts["equal"]; len(q.Problems) > 0 || q.Counts["missing"] > 0 {
			s.t.Errorf("reconcile: %+v", q)
		}
	}
	if err != nil || equal == 0 {
		s.t.Errorf("reconcile: %v: %s", err, w.Body)
	}
}

func TestADeniedTopicWaitsAloneUntilTheEdgeJoinsAgain(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		c, dir := startCore(t), t.TempDir()
		id := identity("a")
		id.Send = []string{"orders"}
		s := c.startShop(id, dir)
		s.send("logs", "waits")
		for i, pause := range []time.Duration{0, 10 * time.Second, 2 * time.Minute, 5 * time.Minute} {
			time.Sleep(pause)
			s.send("orders", "1")
			if r := s.after(time.Second); r.Backlog != 1 {
				t.Errorf("the backlog is %d a second after message %d", r.Backlog, i)
			}
		}
		if r := s.after(time.Minute); r.Status != storestatus.Degraded || !strings.Contains(r.Reason, "sluice edge update a --send 'orders,logs'") {
			t.Errorf("%s: %q", r.Status, r.Problems)
		}
		wantText(t, c.listed("a").Problems[0].Fix, "sluice edge update a --send 'orders,logs'")
		s.Stop()

		s = c.startShop(identity("b"), dir)
		time.Sleep(2 * time.Minute)
		s.send("orders", "2")
		if r := s.after(2 * time.Minute); r.Backlog != 0 || r.Status != storestatus.OK {
			t.Errorf("%s with a backlog of %d: %q", r.Status, r.Backlog, r.Problems)
		}
		c.wantStored("logs", "waits")
		c.wantStored("orders", "1", "1", "1", "1", "2")
	})
}
