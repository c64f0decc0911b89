package grpcapi_test

import (
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/grpctest"
	"github.com/sluicemq/sluice/internal/rocketmq/grpcapi/rmqv2"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
)

func (c *cluster) startBrokerBIn(dir string) *nodetest.Node {
	n := nodetest.Start(c.t, c.network, dir, "roles=broker", "broker.name=broker-b", "broker.listen="+brokerB)
	time.Sleep(time.Second) // it registers
	return n
}

func TestMessageGroupsKeepTheirQueuesWhileABrokerIsAway(t *testing.T) {
	fixture.Slow(t)
	for name, create := range map[string]func(*cluster){
		"plain topic": func(c *cluster) { c.createTopic("t", 1, "", brokerA, brokerB) },
		"static topic": func(c *cluster) {
			for id, name := range []string{"broker-a", "broker-b"} {
				manage(c, protocol.UpdateAndCreateStaticTopic, &protocol.CreateTopicRequest{
					Topic: "t", DefaultTopic: "t", ReadQueueNums: 1, WriteQueueNums: 1, Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: "SINGLE_TAG",
				}, protocol.TopicQueueMappingDetail{
					Topic: "t", Scope: protocol.GlobalScope, TotalQueues: 2, BrokerName: name, Epoch: 1,
					HostedQueues: map[int32][]protocol.LogicQueueMappingItem{int32(id): {{BrokerName: name, EndOffset: -1}}},
				}, []string{brokerA, brokerB}[id])
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				const groupAtA, groupAtB = "0", "1"
				sendAt := func(group string, offset int64) {
					t.Helper()
					if got := c.send(inGroup(grpctest.NewMessage("t", "body"), group)).Offset; got != offset {
						t.Fatalf("a message of the group %s has the offset %d, want %d", group, got, offset)
					}
				}
				dir := t.TempDir()
				b := c.startBrokerBIn(dir)
				create(c)
				sendAt(groupAtA, 0)
				sendAt(groupAtB, 0)
				b.Stop()
				time.Sleep(time.Second)
				for _, client := range []*grpctest.Client{c.Client, c.newClient()} {
					refused := client.Send(inGroup(grpctest.NewMessage("t", "body"), groupAtB))
					expectStatus(t, refused.Status, rmqv2.Code_HA_NOT_AVAILABLE, "broker-b is away")
				}
				for range 4 {
					c.send(grpctest.NewMessage("t", "without a group"))
				}
				sendAt(groupAtA, 5)
				c.startBrokerBIn(dir)
				sendAt(groupAtB, 1)
			})
		})
	}
}

func TestTopicKeepsItsQueuesAndTypeWhileItsOnlyBrokerIsAway(t *testing.T) {
	fixture.Slow(t)
	run(t, func(t *testing.T, c *cluster) {
		checkRoute := func() {
			t.Helper()
			var route rmqv2.QueryRouteResponse
			c.Call("QueryRoute", &rmqv2.QueryRouteRequest{Topic: grpctest.Name("t")}, &route)
			queues := route.MessageQueues
			if len(queues) != 1 || queues[0].Broker.Name != "broker-b" || !slices.Equal(queues[0].AcceptMessageTypes, []rmqv2.MessageType{rmqv2.MessageType_FIFO}) {
				t.Fatalf("the route has %+v", queues)
			}
		}
		dir := t.TempDir()
		b := c.startBrokerBIn(dir)
		c.createTopic("t", 1, "FIFO", brokerB)
		checkRoute()
		b.Stop()
		time.Sleep(time.Second)
		expectStatus(t, c.Send(inGroup(grpctest.NewMessage("t", "body"), "k")).Status, rmqv2.Code_HA_NOT_AVAILABLE, "broker-b is away")
		expectStatus(t, c.Send(grpctest.NewMessage("t", "body")).Status, rmqv2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE)
		checkRoute()
		for _, topic := range []string{"new0", "new1"} { // one of them would have been created on broker-b
			c.send(grpctest.NewMessage(topic, "body"))
		}
		c.startBrokerBIn(dir)
		c.send(inGroup(grpctest.NewMessage("t", "body"), "k"))
		checkRoute()
	})
}
