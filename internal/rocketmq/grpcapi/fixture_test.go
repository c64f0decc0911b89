package grpcapi_test

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/client/admin"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
)

const (
	endpoint   = "127.0.0.1:8081"
	nameServer = "127.0.0.1:9876"
	brokerA    = "127.0.0.1:10911"
	brokerB    = "127.0.0.1:10921"
)

// A cluster is nodes in virtual time, one of which has the endpoint.
type cluster struct {
	t       *testing.T
	network *memnet.Network
	node    *nodetest.Node
	*grpctest.Client
}

// run runs a test with a name server and a broker, unless settings have other roles.
func run(t *testing.T, test func(*testing.T, *cluster), settings ...string) {
	t.Helper()
	fixture.Bubble(t, func(t *testing.T) {
		c := &cluster{t: t, network: memnet.New()}
		c.node = c.start(append([]string{"roles=namesrv,broker", "grpc.listen=" + endpoint, "grpc.anonymous=true"}, settings...)...)
		c.Client = c.newClient()
		test(t, c)
	})
}

// runOnBoth runs a test with the endpoint of a broker, and with that of a sidecar.
func runOnBoth(t *testing.T, test func(*testing.T, *cluster)) {
	t.Helper()
	t.Run("broker", func(t *testing.T) { run(t, test) })
	t.Run("sidecar", func(t *testing.T) { run(t, test, "roles=sidecar") })
}

func (c *cluster) start(settings ...string) *nodetest.Node {
	n := nodetest.Start(c.t, c.network, c.t.TempDir(), settings...)
	time.Sleep(time.Second) // a broker registers
	return n
}

func (c *cluster) startBrokerB(settings ...string) *nodetest.Node {
	return c.start(append([]string{"roles=broker", "broker.name=broker-b", "broker.listen=" + brokerB}, settings...)...)
}

func (c *cluster) newClient() *grpctest.Client {
	return grpctest.New(c.t, c.network.Dial, endpoint, nil)
}

// engine returns the remoting address of the role that has the endpoint.
func (c *cluster) engine() string {
	if c.node.Addr(nodetest.SidecarGRPC) != "" {
		return c.node.Addr(nodetest.SidecarRocketMQ)
	}
	return brokerA
}

// sdk returns a remoting client, which signs as the super user if there is one.
func (c *cluster) sdk() *client.Client {
	o := client.Options{Network: c.network, NameServers: []string{nameServer}, Logger: slog.New(slog.DiscardHandler)}
	if c.engine() != brokerA {
		o.NameServers = []string{c.engine()}
	}
	if login := c.node.Config().Access.Admin; login.User != "" {
		o.AccessKey, o.SecretKey = login.User, login.Password
	}
	sdk, err := client.Connect(c.t.Context(), o)
	must(c.t, err)
	c.t.Cleanup(func() { _ = sdk.Close() }) // its servers may have stopped
	return sdk
}

// createTopic creates a topic on some brokers, by default on the engine. kind may be "".
func (c *cluster) createTopic(name string, queues int32, kind string, brokers ...string) {
	c.t.Helper()
	h := &protocol.CreateTopicRequest{
		Topic: name, DefaultTopic: client.DefaultTopic, ReadQueueNums: queues, WriteQueueNums: queues,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG",
	}
	if kind != "" {
		h.Attributes = "+message.type=" + kind
	}
	if brokers == nil {
		brokers = []string{c.engine()}
	}
	for _, address := range brokers {
		_, err := c.sdk().CallOK(c.t.Context(), address, protocol.NewRequest(protocol.UpdateAndCreateTopic, h, nil))
		must(c.t, err)
	}
	time.Sleep(time.Second)
}

func (c *cluster) createGroup(name string, fifo bool, retries int32) {
	c.t.Helper()
	config := protocol.NewSubscriptionGroupConfig(name)
	config.ConsumeMessageOrderly, config.RetryMaxTimes = fifo, retries
	must(c.t, admin.CreateGroup(c.t.Context(), c.sdk(), c.engine(), config))
}

// send sends a message that must be accepted.
func (c *cluster) send(m *rmqv2.Message) *rmqv2.SendResultEntry {
	c.t.Helper()
	resp := c.Send(m)
	expectStatus(c.t, resp.Status, rmqv2.Code_OK)
	return resp.Entries[0]
}

// expect makes one receive, which must bring messages with these bodies in this order.
func (c *cluster) expect(request *rmqv2.ReceiveMessageRequest, bodies ...string) []*rmqv2.Message {
	c.t.Helper()
	status, messages := c.Receive(c.t.Context(), request)
	if len(bodies) == 0 {
		expectStatus(c.t, status, rmqv2.Code_MESSAGE_NOT_FOUND)
	} else if got := bodiesOf(messages); !slices.Equal(got, bodies) {
		c.t.Fatalf("received %.100q with the status %+v, want %.100q", got, status, bodies)
	}
	return messages
}

func bodiesOf(messages []*rmqv2.Message) (bodies []string) {
	for _, m := range messages {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func expectStatus(t *testing.T, status *rmqv2.Status, code rmqv2.Code, texts ...string) {
	t.Helper()
	if status.GetCode() != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(status.GetMessage(), text) }) {
		t.Fatalf("status %v %q, want %v with %q", status.GetCode(), status.GetMessage(), code, texts)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func producerSettings(topics ...string) *rmqv2.Settings {
	publishing := new(rmqv2.Publishing)
	for _, topic := range topics {
		publishing.Topics = append(publishing.Topics, grpctest.Name(topic))
	}
	return &rmqv2.Settings{ClientType: new(rmqv2.ClientType_PRODUCER), PubSub: &rmqv2.Settings_Publishing{Publishing: publishing}}
}

func consumerSettings(topic, group string, filter *rmqv2.FilterExpression) *rmqv2.Settings {
	return &rmqv2.Settings{ClientType: new(rmqv2.ClientType_PUSH_CONSUMER), PubSub: &rmqv2.Settings_Subscription{Subscription: &rmqv2.Subscription{
		Group: grpctest.Name(group), Subscriptions: []*rmqv2.SubscriptionEntry{{Topic: grpctest.Name(topic), Expression: filter}},
	}}}
}

func inGroup(m *rmqv2.Message, group string) *rmqv2.Message {
	m.SystemProperties.MessageGroup, m.SystemProperties.MessageType = &group, rmqv2.MessageType_FIFO
	return m
}
