package grpcapi_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

// A countingNetwork counts the open connections that a node has dialed, and its writes to the name server.
type countingNetwork struct {
	*memnet.Network
	open, lookups atomic.Int64
}

type countedConn struct {
	net.Conn
	network *countingNetwork
	closed  sync.Once
}

func (n *countingNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	n.open.Add(1)
	return &countedConn{Conn: conn, network: n}, nil
}

func (c *countedConn) Write(p []byte) (int, error) {
	if c.RemoteAddr().String() == nameServer {
		c.network.lookups.Add(1)
	}
	return c.Conn.Write(p)
}

func (c *countedConn) Close() error {
	c.closed.Do(func() { c.network.open.Add(-1) })
	return c.Conn.Close()
}

func (c *cluster) clientAt(host string) *grpctest.Client {
	return grpctest.New(c.t, func(ctx context.Context, address string) (net.Conn, error) {
		return c.network.DialFrom(ctx, netip.MustParseAddr(host), address)
	}, endpoint, nil)
}

// expectProducers checks the hosts of the producers of the topic t at a broker.
func (c *cluster) expectProducers(broker string, hosts ...string) {
	c.t.Helper()
	req := protocol.NewRequest(protocol.GetProducerConnectionList, nil, nil)
	req.AddField("producerGroup", "t")
	resp, err := c.sdk().CallOK(c.t.Context(), broker, req)
	if len(hosts) == 0 && errcode.Is(err, protocol.SystemError) {
		return
	}
	must(c.t, err)
	var list protocol.ProducerConnection
	must(c.t, protocol.Unmarshal(resp.Body, &list))
	var listed []string
	for _, producer := range list.ConnectionSet {
		listed = append(listed, netip.MustParseAddrPort(producer.ClientAddr).Addr().String())
	}
	slices.Sort(listed)
	if !slices.Equal(listed, hosts) {
		c.t.Errorf("%s lists the producers %v, want %v", broker, listed, hosts)
	}
}

func routeStatus(client *grpctest.Client) *rmqv2.Status {
	return client.Status("QueryRoute", &rmqv2.QueryRouteRequest{Topic: grpctest.Name("t")})
}

// beat sends the heartbeats of some producers for a time.
func (c *cluster) beat(duration time.Duration, producers ...*grpctest.Client) {
	c.t.Helper()
	for range duration / (10 * time.Second) {
		time.Sleep(10 * time.Second)
		for _, p := range producers {
			expectStatus(c.t, p.Status("Heartbeat", new(rmqv2.HeartbeatRequest)), rmqv2.Code_OK)
		}
	}
}

func TestIdleProducersShareLookupsAndConnections(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, func(t *testing.T) {
		counts := &countingNetwork{Network: memnet.New()}
		c := &cluster{t: t, network: counts.Network}
		c.node = nodetest.Start(t, counts, t.TempDir(), "roles=namesrv,broker", "grpc.listen="+endpoint, "grpc.anonymous=true")
		c.startBrokerB()
		c.createTopic("t", 1, "", brokerA, brokerB)
		open, lookups := counts.open.Load(), counts.lookups.Load()
		var hosts []string
		var producers []*grpctest.Client
		for i := range 20 {
			hosts = append(hosts, fmt.Sprint("10.0.0.", 10+i))
			p := c.clientAt(hosts[i])
			producers = append(producers, p)
			expectStatus(t, routeStatus(p), rmqv2.Code_OK)
			<-p.Telemetry(t.Context(), producerSettings("t"))
			for range 4 {
				expectStatus(t, p.Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_OK)
			}
		}
		if n := counts.lookups.Load() - lookups; n < 1 || n > 3 {
			t.Errorf("the name server got %d requests", n)
		}
		c.beat(3*time.Minute, producers...)
		if n := counts.open.Load() - open; n < 1 || n > 3 {
			t.Errorf("the idle producers have %d connections", n)
		}
		c.expectProducers(brokerA, hosts...)
		c.expectProducers(brokerB, hosts...)

		expectStatus(t, producers[0].Status("NotifyClientTermination", new(rmqv2.NotifyClientTerminationRequest)), rmqv2.Code_OK)
		time.Sleep(time.Second)
		c.expectProducers(brokerB, hosts[1:]...)
		c.beat(140*time.Second, producers[2:]...) // one has frozen
		c.expectProducers(brokerB, hosts[2:]...)
		expectStatus(t, producers[2].Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_OK)
		c.node.Stop()
		c.start("roles=namesrv")
		time.Sleep(11 * time.Second)
		c.expectProducers(brokerB)
	})
}

func TestRulesApplyToCachedRoutes(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		c.addAlice(brokerA, "10.1.0.0/16")
		manage(c, protocol.AuthCreateUser, &protocol.UserRequest{Username: "bob"}, protocol.UserInfo{Password: "secret"}, brokerA)
		alice := c.clientAt("10.1.0.1").SignIn("alice", "secret")
		expectStatus(t, routeStatus(alice), rmqv2.Code_OK)
		expectStatus(t, routeStatus(c.clientAt("10.2.0.1").SignIn("alice", "secret")), rmqv2.Code_UNAUTHORIZED, "10.2.0.1")
		expectStatus(t, routeStatus(c.clientAt("10.1.0.1").SignIn("bob", "secret")), rmqv2.Code_UNAUTHORIZED, "bob")
		manage(c, protocol.AuthUpdateUser, &protocol.UserRequest{Username: "alice"}, protocol.UserInfo{Password: "new"}, brokerA)
		expectStatus(t, routeStatus(alice), rmqv2.Code_UNAUTHORIZED)
		expectStatus(t, routeStatus(alice.SignIn("alice", "new")), rmqv2.Code_OK)
	}, secured...)
}

func TestNewClientSeesAChangedGroup(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		<-c.Telemetry(t.Context(), consumerSettings("t", "g", nil))
		c.createGroup("g", true, 3)
		if !(<-c.newClient().Telemetry(t.Context(), consumerSettings("t", "g", nil))).GetSettings().GetSubscription().GetFifo() {
			t.Error("the consumer got the group's former settings")
		}
	})
}

func TestPermittedProducersAreAskedAboutATransactionInTurn(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.startBrokerB(secured...)
		c.createTopic("t", 1, "", brokerB)
		c.addAlice(brokerA)
		c.addAlice(brokerB, "10.1.0.0/16")
		var producers []*grpctest.Client
		start := func(host string, topics ...string) *atomic.Int64 {
			p, questions := c.clientAt(host).SignIn("alice", "secret"), new(atomic.Int64)
			producers = append(producers, p)
			commands := p.Telemetry(t.Context(), producerSettings(topics...))
			<-commands
			go func() {
				for range commands {
					questions.Add(1)
				}
			}()
			return questions
		}
		first, second, unrelated, denied := start("10.1.0.1", "t"), start("10.1.0.1", "t"), start("10.1.0.1"), start("10.2.0.1", "t")
		half := grpctest.NewMessage("t", "body")
		half.SystemProperties.MessageType = rmqv2.MessageType_TRANSACTION
		expectStatus(t, producers[0].Send(half).Status, rmqv2.Code_OK)
		c.beat(5*time.Minute, producers...)
		if first.Load() == 0 || second.Load() == 0 || unrelated.Load() != 0 || denied.Load() != 0 {
			t.Errorf("questions: %d and %d to the topic's producers, %d to another, %d to a denied host", first.Load(), second.Load(), unrelated.Load(), denied.Load())
		}
	}, secured...)
}

func TestProducerRegistersAloneAtABrokerWithTooManyRegistrations(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.createTopic("t", 1, "")
		sdk, beat := c.sdk(), protocol.HeartbeatData{ClientID: "other"}
		for i := range 1024 {
			beat.ProducerDataSet = append(beat.ProducerDataSet, protocol.ProducerData{GroupName: fmt.Sprint("p", i)})
		}
		body, err := protocol.Marshal(beat)
		must(t, err)
		for i := range 65 {
			req := protocol.NewRequest(protocol.Heartbeat, nil, body)
			req.AddField(protocol.FieldClientAddress, fmt.Sprint("10.0.0.1:", i))
			if _, err := sdk.CallOK(t.Context(), brokerA, req); (err != nil) != (i == 64) {
				t.Fatalf("heartbeat %d: %v", i, err)
			}
		}
		<-c.clientAt("10.0.0.2").Telemetry(t.Context(), producerSettings("t"))
		time.Sleep(30 * time.Second)
		c.expectProducers(brokerA, "10.0.0.2")
	})
}
