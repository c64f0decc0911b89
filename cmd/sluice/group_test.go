package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/cmd/internal/clusteradmin"
	"github.com/sluicemq/sluice/cmd/internal/node"
	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/test/harness"
)

// A groupCluster is a name server with brokers that each have one queue of the topic "orders".
type groupCluster struct {
	t        *testing.T
	namesrv  string
	brokers  []string // addresses
	client   *client.Client
	producer *client.Producer
}

func newGroupCluster(t *testing.T, brokers int, settings ...string) *groupCluster {
	t.Helper()
	t.Parallel()
	c := &groupCluster{t: t, namesrv: nodetest.Start(t, nil, t.TempDir(), "roles=namesrv", "namesrv.listen=127.0.0.1:0").Addr(node.Namesrv)}
	for i := range brokers {
		own := []string{"roles=broker", "broker.listen=127.0.0.1:0", "broker.namesrv=[" + c.namesrv + "]", fmt.Sprintf("broker.name=broker-%c", 'a'+i)}
		c.brokers = append(c.brokers, nodetest.Start(t, nil, t.TempDir(), append(own, settings...)...).Addr(node.Broker))
		c.await("cluster list", c.brokers[i])
	}
	c.connect()
	return c
}

// connect creates the topic and the test's own client.
func (c *groupCluster) connect() {
	c.t.Helper()
	c.sluice("topic create orders --queues 1").want(c.t, exitOK)
	for _, addr := range c.brokers {
		c.await("route orders", addr)
	}
	var err error
	c.client, err = client.New(client.Options{NameServers: []string{c.namesrv}, CallTimeout: time.Minute})
	c.must(err)
	ended := make(chan error, 1)
	go func() { ended <- c.client.Run(c.t.Context()) }()
	c.t.Cleanup(func() { c.must(<-ended) })
	c.producer, err = c.client.NewProducer(client.ProducerOptions{Group: "shop", Timeout: time.Minute})
	c.must(err)
}

func (c *groupCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *groupCluster) sluice(line string) result {
	c.t.Helper()
	return call(c.t, nil, append(strings.Fields(line), "-n", c.namesrv)...)
}

// expect runs a command, and checks its exit code and its output without regard to spacing.
func (c *groupCluster) expect(line string, code int, texts ...string) {
	c.t.Helper()
	r := c.sluice(line)
	if got := words(r.out + r.err); r.code != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) }) {
		c.t.Fatalf("sluice %s: exit %d, want %d and %q in\n%s%s", line, r.code, code, texts, r.out, r.err)
	}
}

func (c *groupCluster) await(line, text string) {
	c.t.Helper()
	awaitOutput(c.t, c.sluice, line, text)
}

func decodeOutput[T any](c *groupCluster, line string) (value T) {
	c.t.Helper()
	r := c.sluice(line + " --json")
	if err := json.Unmarshal([]byte(r.out), &value); err != nil || r.code != exitOK {
		c.t.Fatalf("sluice %s: %v, %+v", line, err, r)
	}
	return value
}

func (c *groupCluster) request(broker int, code protocol.RequestCode, header protocol.Header, body []byte) {
	c.t.Helper()
	_, err := c.client.CallOK(c.t.Context(), c.brokers[broker], protocol.NewRequest(code, header, body))
	c.must(err)
}

// send stores count messages, spread evenly over the brokers.
func (c *groupCluster) send(count int) (sent []client.SendResult) {
	c.t.Helper()
	queues, err := c.client.Queues(c.t.Context(), "orders")
	c.must(err)
	for i := range count {
		m := message.Message{Topic: "orders", Flag: 7, Body: []byte(strings.Repeat("large enough to be compressed ", 200))}
		m.SetProperty(message.PropertyKeys, "key-"+strconv.Itoa(i))
		m.SetProperty(message.PropertyTags, "paid")
		m.SetProperty("colour", "red")
		queue := queues[i%len(queues)]
		result, err := c.producer.SendTo(c.t.Context(), queue, m)
		c.must(err)
		sent = append(sent, result)
	}
	return sent
}

// consume starts a consumer of "orders" that passes on each message, and fails it if fail is set.
func (c *groupCluster) consume(o client.ConsumerOptions, fail bool) (*client.Consumer, <-chan *client.Message) {
	c.t.Helper()
	received := make(chan *client.Message, 1000)
	o.Subscriptions, o.FromWhere, o.CommitInterval = []client.Subscription{{Topic: "orders"}}, client.FromFirst, 10*time.Millisecond
	consumer, err := c.client.Consume(c.t.Context(), o, func(_ context.Context, m *client.Message) error {
		if received <- m; fail {
			return errors.New("failed on purpose")
		}
		return nil
	})
	c.must(err)
	return consumer, received
}

// receive returns the next count messages.
func (c *groupCluster) receive(from <-chan *client.Message, count int) (received []*client.Message) {
	c.t.Helper()
	for range count {
		select {
		case m := <-from:
			received = append(received, m)
		case <-time.After(time.Minute):
			c.t.Fatalf("received %d of %d messages", len(received), count)
		}
	}
	return received
}

func TestGroupLagAndResetOnTwoBrokers(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 2)
	c.expect("cluster list", exitOK, "broker-a 0 master "+c.brokers[0]+" sluice", "broker-b 0 master")
	c.expect("group create billing --max-retries 3", exitOK, "broker-a: created broker-b: created")
	c.expect("group create billing", exitFailure, "already exists")
	c.expect("group reset billing --to latest", exitFailure, "has not consumed any topic")
	c.send(10)
	consumer, received := c.consume(client.ConsumerOptions{Group: "billing"}, false)
	c.receive(received, 10)
	c.await("group list", "billing push 1 0 0 0 orders")
	c.expect("group describe billing", exitOK, "broker-b yes no 3 1", c.client.ID(), "orders TAG *", "orders broker-a 0 0 5 5 0")
	c.expect("group delete billing", exitFailure, "has running members")

	c.expect("group reset billing --to earliest --dry-run", exitOK, "orders broker-a 0 5 0 0 5 no", "would skip 0 and repeat 10")
	c.expect("group reset billing --to -1h", exitOK, "Reset 2 of 2 queues: the group skips 0 and repeats 10")
	c.receive(received, 10)
	c.await("group lag billing", "Lag: 0,")
	c.must(consumer.Close())

	c.send(4)
	c.expect("group lag", exitOK, "billing orders 4")
	c.expect("group reset billing --topic orders --broker broker-b --queue 0 --to 1", exitOK, "orders broker-b 0 5 1 0 4 yes")
	if g := decodeOutput[clusteradmin.Group](c, "group describe billing"); g.Lag != 8 || g.Mode != "offline" {
		t.Errorf("after the reset of one queue: %+v", g)
	}
	c.expect("group reset billing --topic orders --to 8", exitFailure, "offset 8 is outside queue 0")
	c.expect("group reset billing --to latest", exitUsage, "8 messages would be lost", "--yes")
	c.expect("group delete billing", exitUsage, "8 messages would be lost", "--yes")
	if r := decodeOutput[resetReport](c, "group reset billing --to latest --yes"); r.Skipped != 8 || r.Repeated != 0 {
		t.Errorf("reset to the end: %+v", r)
	}
	c.expect("group lag billing", exitOK, "Lag: 0,")

	c.expect("group delete billing --dry-run", exitOK, "%RETRY%billing no")
	c.expect("group delete billing", exitOK, "%RETRY%billing yes")
	if r := c.sluice("topic list --system"); strings.Contains(r.out, "billing") {
		t.Errorf("topics remain: %s", r.out)
	}
	c.expect("group describe billing", exitFailure, `group "billing" does not exist`)
}

func TestGroupResetUsesPhysicalQueuesOfAStaticTopic(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	h := &protocol.CreateTopicRequest{Topic: "orders", ReadQueueNums: 1, WriteQueueNums: 1, Perm: permReadWrite, TopicFilterType: protocol.SingleTag}
	mapping := `{"topic":"orders","bname":"broker-a","totalQueues":4,"hostedQueues":{3:[{"bname":"broker-a","logicOffset":10000}]}}`
	_, err := c.client.CallOK(t.Context(), c.brokers[0], protocol.NewRequest(protocol.UpdateAndCreateStaticTopic, h, []byte(mapping)))
	c.must(err)
	c.send(3)
	c.expect("topic describe orders", exitOK, "broker-a 3 10000 10003 3")
	c.expect("group create billing", exitOK)
	c.expect("group reset billing --topic orders --to -1h", exitOK)
	c.expect("group lag billing", exitOK, "Lag: 3,")
}

func TestGroupResetAtBrokerThatAsksTheMembers(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	c.request(0, protocol.UpdateBrokerConfig, nil, []byte("useServerSideResetOffset=false"))
	c.send(3)
	consumer, received := c.consume(client.ConsumerOptions{Group: "billing"}, false)
	c.receive(received, 3)
	c.await("group lag billing", "Lag: 0,")
	c.expect("group reset billing --topic orders --to 1", exitFailure, "stop them first")
	c.expect("group reset billing --to earliest", exitOK, "repeats 3")
	c.receive(received, 3)
	c.must(consumer.Close())
	c.expect("group reset billing --topic orders --to 1 --yes", exitOK)
	c.expect("group lag billing", exitOK, "Lag: 2,")
}

func TestGroupTyposCreateNothing(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	c.expect("group create billing", exitOK)
	state := func() string { return c.sluice("group list --system").out + c.sluice("topic list --system").out }
	before := state()
	for _, command := range []string{"describe", "lag", "delete", "reset --topic orders --to latest", "dlq list", "dlq redeliver"} {
		c.expect("group "+command+" biling", exitFailure, `group "biling" does not exist`)
		c.expect("group "+command+" bil.ling", exitUsage, "illegal name")
	}
	c.expect("group reset billing --topic ordres --to latest", exitFailure, `topic "ordres" does not exist`)
	c.expect("group reset billing --topic orders --queue 1 --to latest", exitFailure, "no broker has queue 1")
	c.expect("group list --cluster none", exitFailure, `cluster "none"`)
	c.expect("group list --broker none", exitFailure, `"none"`)
	c.expect("group dlq redeliver billing --id 0A", exitFailure, "no waiting dead letter has the id 0A")
	for _, line := range []string{
		"reset billing", "reset billing --to 2x", "reset billing --to 5", "reset billing --to latest --topic=", "reset billing --to latest --queue 0",
		"reset billing --to latest --broker=", "dlq redeliver billing --id=", "delete TOOLS_CONSUMER", "create g --max-retries -1",
	} {
		c.expect("group "+line, exitUsage)
	}
	if after := state(); after != before {
		t.Errorf("before:\n%safter:\n%s", before, after)
	}
}

func TestUnreachableBrokerIsNamed(t *testing.T) {
	fixture.Slow(t)
	c := newGroupCluster(t, 1)
	down := harness.FreeAddr(t)
	_, err := c.client.CallOK(t.Context(), c.namesrv, protocol.NewRequest(protocol.RegisterBroker, &protocol.RegisterBrokerRequest{
		BrokerName: "broker-z", BrokerAddr: down, ClusterName: "DefaultCluster", HAServerAddr: down,
	}, nil))
	c.must(err)
	c.expect("cluster list", exitFailure, "broker-a 0 master", down+" unreachable", "sluice: broker-z:")
	c.expect("group create billing", exitFailure, "broker-a: created broker-z: failed", "sluice: broker-z:")
	c.expect("user list", exitFailure, "broker-z:")
	c.expect("group reset billing --topic orders --to latest --yes", exitFailure, "Reset 1 of 1", "sluice: broker-z:")
	c.expect("group lag", exitFailure, "billing orders 0", "sluice: broker-z:")
	c.expect("group delete billing", exitFailure, "broker-a 1 0 0 - yes", "sluice: broker-z:")
}
