package node_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/net/link"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/sockets"
)

const shopIP = "203.0.113.7"

// A shopNetwork reaches nothing of the core but the ports of core.example.com.
type shopNetwork struct {
	*memnet.Network

	mu    sync.Mutex
	conns []net.Conn
}

func (n *shopNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	port, ok := strings.CutPrefix(address, "core.example.com:")
	if !ok {
		return nil, fmt.Errorf("the firewall blocks %s", address)
	}
	conn, err := n.DialFrom(ctx, netip.MustParseAddr(shopIP), "127.0.0.1:"+port)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.conns = append(n.conns, conn)
	}
	return conn, err
}

// cut closes all connections, as a proxy does with idle ones.
func (n *shopNetwork) cut() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, conn := range n.conns {
		_ = conn.(interface{ CloseWrite() error }).CloseWrite()
	}
	n.conns = nil
}

// A gatewaySite has the keys for a core whose certificate has only a DNS name, and for an edge behind a firewall.
type gatewaySite struct {
	t         *testing.T
	network   *memnet.Network
	shop      *shopNetwork
	cert, key string
}

func newGatewaySite(t *testing.T) *gatewaySite {
	s := &gatewaySite{t: t, network: memnet.New()}
	s.shop = &shopNetwork{Network: s.network}
	s.cert, s.key = fixture.NamedCertificate(t, "core.example.com")
	return s
}

func (s *gatewaySite) gateway(port int) string {
	return fmt.Sprintf("gateway={listen: '127.0.0.1:%d', anonymous: true, tls: {cert: %q, key: %q}}", port, s.cert, s.key)
}

func (s *gatewaySite) startCore(settings ...string) *nodetest.Node {
	return nodetest.Start(s.t, s.network, s.t.TempDir(), append(settings, "roles=namesrv,broker", s.gateway(443))...)
}

func (s *gatewaySite) startEdge(dir, url string, settings ...string) *nodetest.Node {
	return nodetest.Start(s.t, s.shop, dir, append(settings, "roles=sidecar", upstreamKey+"url="+url, upstreamKey+"tls.ca="+s.cert)...)
}

func awaitReason(t *testing.T, edge *nodetest.Node, want string) {
	t.Helper()
	eventually(t, func() error {
		if got := strings.Join(edge.Sidecar().Status().Problems, "; "); !strings.Contains(got, want) {
			time.Sleep(time.Second)
			return fmt.Errorf("the problems are %q, want %q", got, want)
		}
		return nil
	})
}

func TestSendsDownlinksAndReportsPassTheGateway(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newGatewaySite(t)
		core, atCore := s.startCore(adminListen), connect(t, client.Options{Network: s.network})
		must(t, admin.CreateTopic(t.Context(), atCore, core.Addr(node.Broker), oneQueue("orders")))
		edge := s.startEdge(t.TempDir(), "wss://core.example.com/any/prefix", "sidecar.downlinks.orders={upstream: core, from: orders}")
		atEdge := connect(t, client.Options{Network: s.network, NameServers: []string{edge.Addr(node.SidecarRocketMQ)}})
		var want []string
		for _, body := range []string{"before the cut", "after the cut"} {
			want = append(want, body)
			post(t, s.network, edge, body)
			_, err := atCore.CallOK(t.Context(), core.Addr(node.Broker), javaSend(body))
			must(t, err)
			awaitBodies(t, atCore, "demo", want...)
			awaitBodies(t, atEdge, "orders", want...)
			time.Sleep(2 * time.Minute)
			s.shop.cut()
		}
		time.Sleep(time.Minute)
		if edges := core.Broker().Edges().List(); len(edges) != 1 || edges[0].Address != shopIP || edges[0].Figures == nil {
			t.Errorf("the core lists %+v, want one edge with its own address and a report", edges)
		}
		if status := edge.Sidecar().Status(); len(status.Problems) > 0 {
			t.Errorf("closed tunnels have left problems: %q", status.Problems)
		}
		monitor := adminClient{t: t, network: s.network, addr: adminAddr}
		monitor.expect("/metrics", http.StatusOK, "sluice_gateway_tunnels ", "sluice_gateway_requests_denied_total 0")
		monitor.expect("/v1/status", http.StatusOK, `"gateway":{"tunnels":`)
	})
}

func TestAReplyReturnsThroughTheGateway(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newGatewaySite(t)
		core, atCore := s.startCore(), connect(t, client.Options{Network: s.network})
		must(t, admin.CreateTopic(t.Context(), atCore, core.Addr(node.Broker), oneQueue("questions")))
		edge := s.startEdge(t.TempDir(), "tls://core.example.com:443")
		asker, err := client.NewProducer(connect(t, client.Options{Network: s.network, NameServers: []string{edge.Addr(node.SidecarRocketMQ)}}), client.ProducerOptions{Group: "asker"})
		must(t, err)
		responder, err := atCore.NewProducer(client.ProducerOptions{Group: "responder"})
		must(t, err)
		_, err = atCore.Consume(t.Context(), client.ConsumerOptions{Group: "responder", Subscriptions: []client.Subscription{{Topic: "questions"}}},
			func(ctx context.Context, m *client.Message) error { return responder.Reply(ctx, m, []byte("pong")) })
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if reply, err := asker.Request(ctx, client.NewMessage("questions", []byte("ping"))); err != nil || string(reply.Body) != "pong" {
			t.Errorf("got the reply %v and the error %v", reply, err)
		}
	})
}

func TestGatewaysSurviveTheFailOverOfTheirHost(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newGatewaySite(t)
		hosts := declaredHosts(t, s.network, "cluster.members=a=127.0.0.1:7000,b=127.0.0.1:7010,c=127.0.0.1:7020")
		for i, m := range hosts {
			m.startWith(s.gateway(443 + i))
		}
		master, slaves := awaitElected(t, hosts...)
		edge := s.startEdge(t.TempDir(), "wss://core.example.com,wss://core.example.com:444,wss://core.example.com:445")
		post(t, s.network, edge, "1", "2")
		awaitDrained(t, edge)
		master.Stop()
		post(t, s.network, edge, "3")
		master, _ = awaitElected(t, slaves...)
		awaitDrained(t, edge)
		awaitBodies(t, connect(t, client.Options{Network: s.network, NameServers: []string{master.Addr(node.Namesrv)}}), "demo", "1", "2", "3")
	})
}

func TestAGatewayBesideABrokerNeedsNoCredentialsForARemoteNameServer(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newGatewaySite(t)
		nodetest.Start(t, s.network, t.TempDir(), "roles=namesrv", "namesrv.anonymous=true")
		nodetest.Start(t, sourcedNetwork{s.network, "10.0.0.2"}, t.TempDir(), "roles=broker", "broker.namesrv=127.0.0.1:1,"+namesrvAddr, s.gateway(443))
		post(t, s.network, s.startEdge(t.TempDir(), "wss://core.example.com"), "1")
		awaitBodies(t, connect(t, client.Options{Network: s.network}), "demo", "1")
	})
}

func TestMovingAnUpstreamToAGatewayNeitherLosesNorRepeats(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s, dir := newGatewaySite(t), t.TempDir()
		s.startCore()
		atCore := connect(t, client.Options{Network: s.network})
		site := &deafNetwork{Network: s.network}
		edge := nodetest.Start(t, site, dir, "roles=sidecar")
		// A new connection's audit may read the cursor after the first batch. The next batch then reads it too, and needs the response.
		post(t, s.network, edge, "first")
		awaitDrained(t, edge)
		time.Sleep(5 * time.Second)
		post(t, s.network, edge, "acknowledged")
		awaitBodies(t, atCore, "demo", "first", "acknowledged")
		awaitDrained(t, edge)
		synctest.Wait() // no request may be in flight when the responses stop
		site.deaf.Store(true)
		post(t, s.network, edge, "unacknowledged")
		awaitBodies(t, atCore, "demo", "first", "acknowledged", "unacknowledged")
		edge.Stop()

		edge = s.startEdge(dir, "wss://core.example.com")
		post(t, s.network, edge, "new")
		awaitDrained(t, edge)
		awaitBodies(t, atCore, "demo", "first", "acknowledged", "unacknowledged", "new")
		if status := edge.Sidecar().Status(); len(status.Problems) > 0 {
			t.Errorf("the move has left problems: %q", status.Problems)
		}
	})
}

// A deafNetwork loses the responses of brokers while deaf is set.
type deafNetwork struct {
	*memnet.Network
	deaf atomic.Bool
}

func (n *deafNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil || address == namesrvAddr {
		return conn, err
	}
	return deafConn{conn, &n.deaf}, nil
}

type deafConn struct {
	net.Conn
	deaf *atomic.Bool
}

func (c deafConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.deaf.Load() {
			return n, err
		}
	}
}

// addUserAt adds a user who may send to all topics from one network.
func addUserAt(t *testing.T, root *client.Client, addr, name, source string) {
	t.Helper()
	addUser(t, root, addr, name, "Group:unused", "Sub")
	acl, err := protocol.Marshal(protocol.ACLInfo{Subject: "User:" + name, Policies: []protocol.PolicyInfo{{
		PolicyType: "Custom", Entries: []protocol.PolicyEntryInfo{{Resource: "Topic:*", Actions: []string{"Pub"}, Decision: "Allow", SourceIPs: []string{source}}},
	}}})
	must(t, err)
	_, err = root.CallOK(t.Context(), addr, protocol.NewRequest(protocol.AuthUpdateACL, &protocol.ACLRequest{Subject: "User:" + name}, acl))
	must(t, err)
}

var authorization = []string{"access={authentication: true, authorization: true, admin: {user: root, password: secret}}"}

func TestAccessRulesSeeTheEdgeBehindTheGateway(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		s := newGatewaySite(t)
		core, root := s.startCore(authorization...), signedClient(t, s.network, namesrvAddr, "root", "secret")
		addUserAt(t, root, core.Addr(node.Broker), "shop", shopIP)
		addUserAt(t, root, core.Addr(node.Broker), "local", "127.0.0.0/8")
		for _, c := range []struct{ user, problem string }{
			{"", "requests must be signed"}, {"local", "User:local has no permission to access Topic:demo from " + shopIP}, {"shop", ""},
		} {
			var login []string
			if c.user != "" {
				login = []string{upstreamKey + "access_key=" + c.user, upstreamKey + "secret_key=secret"}
			}
			edge := s.startEdge(t.TempDir(), "wss://core.example.com", login...)
			if post(t, s.network, edge, "from "+c.user); c.problem == "" {
				awaitDrained(t, edge)
			}
			awaitReason(t, edge, c.problem)
			edge.Stop()
		}
		awaitBodies(t, root, "demo", "from shop")
	})
}

func TestAnIdleEdgeIsQuietThroughTheGateway(t *testing.T) {
	fixture.Slow(t)
	wantIdleBytesPerDay(t, 250_000)
	wantIdleBytesPerDay(t, 800_000, "sidecar.downlinks.orders={upstream: core, from: orders}")
}

func wantIdleBytesPerDay(t *testing.T, limit int64, keys ...string) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newGatewaySite(t)
		core := s.startCore(authorization...)
		must(t, admin.CreateTopic(t.Context(), signedClient(t, s.network, namesrvAddr, "root", "secret"), core.Addr(node.Broker), oneQueue("orders")))
		counted := link.New(link.Options{Network: s.shop})
		edge := nodetest.Start(t, struct{ sockets.Network }{counted}, t.TempDir(), append(keys, "roles=sidecar",
			fmt.Sprintf("sidecar.upstreams.core={url: 'wss://core.example.com', tls: {ca: %q}, access_key: root, secret_key: secret}", s.cert))...)
		post(t, s.network, edge, "1")
		time.Sleep(10 * time.Minute)
		before := counted.Bytes()
		time.Sleep(30 * time.Minute)
		if perDay := 48 * (counted.Bytes() - before); perDay > limit {
			t.Errorf("an idle edge takes %d bytes a day, want at most %d", perDay, limit)
		}
	})
}

func TestOnlyASuperUserDeclaresAClient(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		s := newGatewaySite(t)
		broker := s.startCore(authorization...).Addr(node.Broker)
		root := signedClient(t, s.network, namesrvAddr, "root", "secret")
		must(t, admin.CreateTopic(t.Context(), root, broker, oneQueue("orders")))
		addUserAt(t, root, broker, "shop", shopIP)
		addUserAt(t, root, broker, "local", "127.0.0.0/8")
		for _, user := range []string{"shop", "local"} {
			c := signedClient(t, s.network, namesrvAddr, user, "secret")
			declaration := protocol.NewRequest(protocol.DeclareClient, nil, nil)
			declaration.AddField(protocol.FieldClientAddress, shopIP+":1")
			for _, req := range []*protocol.Command{declaration, javaSend("1")} {
				if _, err := c.CallOK(t.Context(), broker, req); err == nil || !strings.Contains(err.Error(), "has not signed as a super user") {
					t.Errorf("%v by %s: got %v", req.RequestCode(), user, err)
				}
			}
		}
	})
}
