package grpcapi_test

import (
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func TestGroupIsOrderedInATopicThatOnlyAnAddedBrokerHas(t *testing.T) {
	fixture.Slow(t)
	const added = "127.0.0.1:8082"
	for _, address := range []string{endpoint, added} {
		run(t, func(t *testing.T, c *cluster) {
			c.createGroup("g", true, 3)
			c.startBrokerB("grpc.listen=" + added)
			c.createTopic("t", 1, "FIFO", brokerB)
			c.Client = grpctest.New(t, c.network.Dial, address, nil)
			told := (<-c.Telemetry(t.Context(), consumerSettings("t", "g", nil))).GetSettings()
			if !told.GetSubscription().GetFifo() || told.GetBackoffPolicy().GetMaxAttempts() != 4 {
				t.Errorf("%s tells the consumer %+v and %+v", address, told.GetSubscription(), told.GetBackoffPolicy())
			}
			c.send(inGroup(grpctest.NewMessage("t", "1"), "key"))
			first := c.expect(grpctest.NewReceive("t", "g"), "1")
			c.send(inGroup(grpctest.NewMessage("t", "2"), "key"))
			c.expect(grpctest.NewReceive("t", "g"))
			expectStatus(t, c.Ack("g", first...), rmqv2.Code_OK)
			c.expect(grpctest.NewReceive("t", "g"), "2")
		})
	}
}

func TestGroupIsOrderedAcrossAMoveToAnAddedBroker(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		c.createGroup("g", true, 3)
		c.startBrokerB()
		var items []protocol.LogicQueueMappingItem
		for gen, leader := range []string{"broker-a", "broker-b"} {
			items = append(items, protocol.LogicQueueMappingItem{Gen: int32(gen), BrokerName: leader, LogicOffset: 10000 * int64(gen), EndOffset: -1})
			for name, address := range map[string]string{"broker-a": brokerA, "broker-b": brokerB} {
				manage(c, protocol.UpdateAndCreateStaticTopic, &protocol.CreateTopicRequest{
					Topic: "t", DefaultTopic: "t", ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG",
				}, protocol.TopicQueueMappingDetail{
					Topic: "t", Scope: protocol.GlobalScope, TotalQueues: 1, BrokerName: name, Epoch: int64(gen),
					HostedQueues: map[int32][]protocol.LogicQueueMappingItem{0: items},
				}, address)
			}
			c.send(inGroup(grpctest.NewMessage("t", "at "+leader), "key"))
		}
		first := c.expect(receiveAt("broker-b", "t", "g"), "at broker-a")
		c.expect(receiveAt("broker-b", "t", "g"))
		expectStatus(t, c.Ack("g", first...), rmqv2.Code_OK)
		time.Sleep(time.Second)
		c.expect(receiveAt("broker-a", "t", "g"), "at broker-b")
	})
}

func TestChangeAtOneRunningBrokerStaysThere(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		time.Sleep(5 * time.Second)
		config := protocol.NewSubscriptionGroupConfig("g")
		config.RetryMaxTimes = 3
		must(t, c.startBrokerB().Broker().Groups().Update(config))
		time.Sleep(2 * time.Minute)
		if g, exists := c.node.Broker().Groups().Get("g"); exists {
			t.Errorf("broker-a has copied %+v", g)
		}
	})
}
