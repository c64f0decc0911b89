package forwarding

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/sluicemq/sluice/cmd/nodetest"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// A sluiceCluster has real brokers.
type sluiceCluster struct {
	*nameServer
	network *memnet.Network
	hosts   [brokersPerCluster]*host
}

func startSluice(t *testing.T, network *memnet.Network, name, advertised string) cluster {
	c := &sluiceCluster{nameServer: startNameServer(t, network, name, advertised), network: network}
	for i := range c.hosts {
		h := newHost(t, c.brokerName(i), network, configs.Loader{Set: []string{
			"roles=broker", "broker.name=" + c.brokerName(i), "broker.namesrv=[]", "broker.vip_channel=false",
			"broker.store.segment=1MiB", "broker.store.index=false", fmt.Sprint("broker.max_message=", maxBody), "broker.listen=127.0.0.1:0",
		}})
		h.start()
		c.hosts[i], c.brokers[i] = h, h.Addr(nodetest.Broker)
		h.loader.Set[len(h.loader.Set)-1] = "broker.listen=" + c.brokers[i]
		c.setPermission(i, readWrite)
	}
	return c
}

func (c *sluiceCluster) setPermission(broker int, permission int32) {
	for _, topic := range upstreamTopics {
		must(c.t, createTopic(c.t, c.network, c.brokers[broker], topic, queuesPerBroker, permission))
	}
}

func (c *sluiceCluster) stored() (records []record) {
	for i, address := range c.brokers {
		for _, topic := range upstreamTopics {
			for queue := range int32(queuesPerBroker) {
				for _, m := range pullAll(c.t, c.network, address, topic, queue) {
					records = append(records, record{topic, fmt.Sprint(c.brokerName(i), "/", queue), time.UnixMilli(m.StoreTimestamp), m.Body})
				}
			}
		}
	}
	return records
}

func (c *sluiceCluster) crashDuring(rng *rand.Rand, work func(), downtime time.Duration) {
	h := pick(rng, c.hosts[:]...)
	h.cutPowerDuring(rng, work)
	time.Sleep(downtime)
	h.start()
}

func (c *sluiceCluster) backUp(rng *rand.Rand) func() {
	h := pick(rng, c.hosts[:]...)
	backup := h.snapshot(rng)
	return func() {
		h.stop()
		h.dir = backup
		h.start()
	}
}

func (c *sluiceCluster) degrade(rng *rand.Rand) func() {
	broker := rng.IntN(len(c.hosts))
	c.setPermission(broker, protocol.PermRead)
	return func() { c.setPermission(broker, readWrite) }
}

func createTopic(t *testing.T, network *memnet.Network, address, topic string, queues, permission int32) error {
	return call(t, network, address, protocol.UpdateAndCreateTopic, &protocol.CreateTopicRequest{
		Topic: topic, DefaultTopic: message.TopicAutoCreate, ReadQueueNums: queues, WriteQueueNums: queues,
		Perm: permission, TopicFilterType: "SINGLE_TAG",
	}).Err()
}

func pullAll(t *testing.T, network *memnet.Network, address, topic string, queue int32) (messages []message.Message) {
	for {
		resp := call(t, network, address, protocol.PullMessage, &protocol.PullMessageRequest{
			ConsumerGroup: []byte("model"), Topic: []byte(topic), QueueID: queue, QueueOffset: int64(len(messages)), MaxMsgNums: 1024,
			SysFlag: protocol.PullSubscription, Subscription: []byte("*"),
		})
		if resp.ResponseCode() == protocol.PullNotFound {
			return messages
		}
		must(t, resp.Err())
		must(t, message.EachRecord(resp.Body, func(record []byte) bool {
			var m message.Message
			must(t, message.Decode(record, &m))
			messages = append(messages, m)
			return true
		}))
	}
}

// call sends one request on a connection of its own.
func call(t *testing.T, network *memnet.Network, address string, code protocol.RequestCode, h protocol.Header) *protocol.Command {
	return callWithBody(t, network, address, code, h, nil)
}

func callWithBody(t *testing.T, network *memnet.Network, address string, code protocol.RequestCode, h protocol.Header, body []byte) *protocol.Command {
	client := remoting.NewClient(remoting.ClientOptions{Network: network})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	done := make(chan error, 1)
	go func() { done <- client.Run(ctx) }()
	resp, err := client.Call(ctx, address, protocol.NewRequest(code, h, body))
	cancel()
	must(t, <-done)
	must(t, err)
	return resp
}
