package sidecar

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/broker/topics"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

func TestDownlinkFollowsAStaticQueueThereAndBack(t *testing.T) {
	fixture.Slow(t)
	bubble(t, func(t *testing.T) {
		q, brokers := newCommandQueue(t), map[string]*broker.Broker{}
		q.stop()
		for _, name := range []string{"a", "b"} {
			dir := t.TempDir()
			sp := sure(spool.Open(spool.Options{Dir: dir, SegmentBytes: 1 << 20}))
			brokers[name] = sure(broker.New(broker.Options{
				Name: name, Listen: "127.0.0.1:0", Network: network, Dir: dir, NameServers: []string{q.namesrv}, Logger: slog.New(slog.DiscardHandler),
			}, sp))
			running(t, sp.Run)
			running(t, brokers[name].Run)
		}
		var items []protocol.LogicQueueMappingItem
		var sent []string
		moveAndSend := func(leader string) {
			gen := int32(len(items))
			items = append(items, protocol.LogicQueueMappingItem{Gen: gen, BrokerName: leader, QueueID: gen, LogicOffset: 10000 * int64(gen), EndOffset: -1})
			for name, b := range brokers {
				fixture.Must(t, b.Topics().UpdateStatic(topics.ReadWrite("commands", 5), protocol.TopicQueueMappingDetail{
					Topic: "commands", BrokerName: name, Scope: protocol.GlobalScope, TotalQueues: 1, Epoch: int64(gen),
					HostedQueues: map[int32][]protocol.LogicQueueMappingItem{0: items},
				}, false))
				if gen > 0 { // as request 513 does
					b.Queries().Spool.Queue("commands", gen-1).Wake()
				}
			}
			q.queue = protocol.MessageQueue{Topic: "commands", BrokerName: leader}
			sent = append(sent, fmt.Sprint(gen))
			q.send(sent[gen])
			time.Sleep(2 * time.Minute)
		}
		moveAndSend("a")
		dir := t.TempDir()
		edge := q.startEdge(t, dir)
		edge.wantCommands(sent...)
		moveAndSend("b")
		moveAndSend("a")
		edge.wantCommands(sent...)
		edge.stop()
		moveAndSend("b")
		moveAndSend("a")
		edge = q.startEdge(t, dir)
		edge.wantCommands(sent...)
		edge.wantGap("")
	})
}
