package grpcapi_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func receiveAt(broker, topic, group string) *rmqv2.ReceiveMessageRequest {
	request := grpctest.NewReceive(topic, group)
	request.MessageQueue.Broker = &rmqv2.Broker{Name: broker}
	return request
}

func TestOneAddressReachesEveryQueue(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.startBrokerB()
		c.createTopic("t", 2, "NORMAL", brokerA, brokerB)
		mapped := &rmqv2.Endpoints{Scheme: rmqv2.AddressScheme_DOMAIN_NAME, Addresses: []*rmqv2.Address{{Host: "mq.example", Port: 443}}}
		var route rmqv2.QueryRouteResponse
		c.Call("QueryRoute", &rmqv2.QueryRouteRequest{Topic: grpctest.Name("t"), Endpoints: mapped}, &route)
		var queues []string
		for _, q := range route.MessageQueues {
			queues = append(queues, fmt.Sprint(q.Broker.Name, " ", q.Broker.Endpoints.Addresses[0].Host, " ", q.Permission, q.AcceptMessageTypes))
		}
		if a, b := "broker-a mq.example READ_WRITE [NORMAL]", "broker-b mq.example READ_WRITE [NORMAL]"; !slices.Equal(queues, []string{a, a, b, b}) {
			t.Errorf("the route has %q", queues)
		}
		for range 4 {
			c.send(grpctest.NewMessage("t", "body"))
		}
		for _, broker := range []string{"broker-a", "broker-b"} {
			messages := c.expect(receiveAt(broker, "t", "g"), "body", "body")
			if messages[0].SystemProperties.QueueId == messages[1].SystemProperties.QueueId {
				t.Errorf("both messages of %s are in one queue", broker)
			}
			expectStatus(t, c.Ack("g", messages...), rmqv2.Code_OK)
		}
		time.Sleep(2 * time.Minute)
		c.expect(grpctest.NewReceive("t", "g"))
	})
}

func TestStaticTopicsQueueIsFollowedToItsNewLeader(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.startBrokerB()
		place := func(epoch int64, items ...protocol.LogicQueueMappingItem) {
			for name, address := range map[string]string{"broker-a": brokerA, "broker-b": brokerB} {
				manage(c, protocol.UpdateAndCreateStaticTopic, &protocol.CreateTopicRequest{
					Topic: "t", DefaultTopic: "t", ReadQueueNums: 2, WriteQueueNums: 2, Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG",
				}, protocol.TopicQueueMappingDetail{
					Topic: "t", Scope: protocol.GlobalScope, TotalQueues: 1, BrokerName: name, Epoch: epoch,
					HostedQueues: map[int32][]protocol.LogicQueueMappingItem{0: items},
				}, address)
			}
		}
		first := protocol.LogicQueueMappingItem{BrokerName: "broker-a", QueueID: 1, EndOffset: -1}
		place(1, first)
		c.send(grpctest.NewMessage("t", "before"))
		place(2, first, protocol.LogicQueueMappingItem{Gen: 1, BrokerName: "broker-b", LogicOffset: 10000, EndOffset: -1})
		if entry := c.send(grpctest.NewMessage("t", "after")); entry.Offset != 10000 {
			t.Errorf("the message has the offset %d", entry.Offset)
		}
		half := grpctest.NewMessage("t", "committed")
		half.SystemProperties.MessageType = rmqv2.MessageType_TRANSACTION
		expectStatus(t, c.Status("EndTransaction", &rmqv2.EndTransactionRequest{
			Topic: half.Topic, TransactionId: c.send(half).TransactionId, Resolution: rmqv2.TransactionResolution_COMMIT,
		}), rmqv2.Code_OK)
		c.expect(receiveAt("broker-a", "t", "g"), "before")
		c.expect(receiveAt("broker-b", "t", "g"), "after", "committed")
	})
}

func TestSendsAvoidABrokerThatHasStopped(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		b := c.startBrokerB()
		c.createTopic("t", 2, "", brokerA, brokerB)
		c.send(grpctest.NewMessage("t", "before"))
		b.Stop()
		for range 8 {
			c.send(grpctest.NewMessage("t", "after"))
		}
	})
}

func TestKnownRoutesOutliveTheNameServer(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		names := c.start("roles=namesrv")
		time.Sleep(time.Minute)
		c.createTopic("t", 1, "")
		<-c.Telemetry(t.Context(), producerSettings("t"))
		names.Stop()
		time.Sleep(time.Minute)
		c.send(grpctest.NewMessage("t", "body"))
		c.expect(grpctest.NewReceive("t", "g"), "body")
		expectStatus(t, c.Send(grpctest.NewMessage("other", "body")).Status, rmqv2.Code_INTERNAL_SERVER_ERROR, nameServer)
	}, "roles=broker")
}

func TestBrokerWithoutANameServer(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.send(grpctest.NewMessage("t", "body"))
		expectStatus(t, c.Ack("g", c.expect(grpctest.NewReceive("t", "g"), "body")...), rmqv2.Code_OK)
	}, "roles=broker", "broker.namesrv=[]")
}

func TestSidecarsRateLimitApplies(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.send(grpctest.NewMessage("t", "1"))
		expectStatus(t, c.Send(grpctest.NewMessage("t", "2")).Status, rmqv2.Code_TOO_MANY_REQUESTS, "rate limit")
		time.Sleep(time.Second)
		c.send(grpctest.NewMessage("t", "3"))
	}, "roles=sidecar", "sidecar.inputs.rocketmq.limits.messages=1")
}
