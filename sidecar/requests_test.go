package sidecar

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/jetstream"
	"github.com/sluicemq/sluice/upstream/lanerule"
	"github.com/sluicemq/sluice/upstream/rocketmq"
)

// expectRequest sends a request of a client to the topic rpc, and checks the code and the remark of the response.
func (i *instance) expectRequest(clientID string, code protocol.ResponseCode, remark string, more ...string) {
	i.t.Helper()
	props := message.AppendProperty(nil, message.PropertyReplyToClient, clientID)
	for n := 0; n < len(more); n += 2 {
		props = message.AppendProperty(props, more[n], more[n+1])
	}
	response := i.request(protocol.SendMessage, &protocol.SendMessageRequest{
		ProducerGroup: []byte("g"), Topic: []byte("rpc"), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1, Properties: props,
	}, []byte("ping"))
	if response.ResponseCode() != code || !strings.Contains(response.Remark, remark) {
		i.t.Fatalf("got %v %q, want %v %q", response.ResponseCode(), response.Remark, code, remark)
	}
}

func TestRequestThatCanGetNoReplyIsRejected(t *testing.T) {
	fixture.Slow(t)
	const notRocketMQ = "topic rpc has no local consumer, and upstream jet is not RocketMQ"
	run := func(name string, lanes []lanerule.Rule, test func(*instance, *cluster)) {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				core := startCluster(t)
				toCore, err := rocketmq.New(rocketmq.Options{NameServers: []string{core.namesrv}, Network: network})
				if err != nil {
					t.Fatal(err)
				}
				toJet, err := jetstream.New(jetstream.Options{
					URL: startJetStream(t).URL(), Network: network, Stream: "EDGE", Subject: "edge.{topic}", Create: &jetstream.StreamOptions{},
				})
				if err != nil {
					t.Fatal(err)
				}
				test(start(t, t.TempDir(), map[string]forward.Sender{"core": toCore, "jet": toJet}, func(s *setup) {
					for _, lane := range lanes {
						lane.Topics = []string{"rpc"}
						s.Lanes = append(s.Lanes, lane)
					}
					s.Lanes = s.Lanes[len(s.Upstreams):]
					slow := s.Upstreams["core"]
					slow.Backoff = forward.Backoff{Min: time.Second, Max: time.Second}
					s.Upstreams["core"] = slow
				}), core)
			})
		})
	}
	run("JetStream, until there is a local consumer", []lanerule.Rule{{Upstream: "jet"}}, func(s *instance, _ *cluster) {
		s.expectRequest("a", protocol.MessageIllegal, notRocketMQ)
		if stored := s.sidecar.engine.Totals().Stored; stored != 0 {
			s.t.Errorf("%d messages are stored", stored)
		}
		s.expectRequest("a", protocol.Success, "", message.PropertyCluster, "consumed elsewhere")
		s.request(protocol.UpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"repliers","consumeEnable":true}`))
		s.request(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: "repliers", Topic: "rpc"}, nil)
		s.expectRequest("a", protocol.Success, "")
	})
	run("no lane", nil, func(s *instance, _ *cluster) { s.expectRequest("a", protocol.Success, "") })
	run("one of two upstreams relays, if its filter matches", []lanerule.Rule{{Upstream: "jet"}, {Upstream: "core", Filter: "far = 'yes'"}},
		func(s *instance, _ *cluster) {
			s.expectRequest("a", protocol.Success, "", "far", "yes")
			s.expectRequest("a", protocol.MessageIllegal, notRocketMQ)
		})
	run("an unused failover upstream", []lanerule.Rule{{Upstream: "jet", Failover: []string{"core"}}}, func(s *instance, _ *cluster) {
		s.expectRequest("a", protocol.MessageIllegal, notRocketMQ)
	})
	run("the lane removes a property", []lanerule.Rule{{Upstream: "core", Remove: []string{message.PropertyCorrelationID}}}, func(s *instance, _ *cluster) {
		s.expectRequest("a", protocol.MessageIllegal, "removes or replaces the property CORRELATION_ID")
	})
	run("too many requesters", []lanerule.Rule{{Upstream: "core"}}, func(s *instance, _ *cluster) {
		for n := range 256 {
			if err := s.sidecar.router.Lanes.ExpectReplies("rpc", fmt.Sprint(n), nil); err != nil {
				s.t.Fatal(err)
			}
		}
		s.expectRequest("late", protocol.ServiceNotAvailable, "at upstream core, 256 other clients already wait")
		s.expectRequest("0", protocol.Success, "")
	})
	run("a long outage", []lanerule.Rule{{Upstream: "core"}}, func(s *instance, core *cluster) {
		core.stop()
		s.expectRequest("a", protocol.Success, "")
		time.Sleep(10 * time.Second)
		s.expectRequest("a", protocol.Success, "")
		time.Sleep(30 * time.Second)
		s.expectRequest("a", protocol.ServiceNotAvailable, "upstream core has been failing for")
		core.start()
		s.drained("core", "rpc")
		s.expectRequest("a", protocol.Success, "")
	})
}
