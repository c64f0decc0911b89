package sidecar

import (
	"net/http"
	"strings"
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/rocketmq"
	"github.com/sluicemq/sluice/upstream/streams"
)

func firstQueue(topic string) protocol.MessageQueue {
	return protocol.MessageQueue{Topic: topic, BrokerName: "sluice"}
}

func TestReplyWithCopiedRoutingPropertiesIsForwarded(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, up := upstreamOf(t, oneQueue(10))
		p := newProducer(t, s.sidecar.RocketMQAddr().String())
		reply, query := message.Message{Topic: "replies", Body: []byte("x")}, "?property.SLUICE_TTL=9s"
		reply.SetProperty("SLUICE_TTL", "9s")
		for _, name := range []string{"SLUICE_FROM", "SLUICE_VIA", "SLUICE_EDGE", "SLUICE_SEQ", "SLUICE_LOCAL"} {
			reply.SetProperty(name, "up")
			query += "&property." + name + "=up"
		}
		for _, batch := range [][]message.Message{{reply}, {reply, reply}} {
			if _, err := p.SendTo(deadline(t), firstQueue("replies"), batch...); err != nil {
				t.Fatal(err)
			}
		}
		if status, text := s.post("/v1/topics/replies/messages"+query, "", "x"); status != http.StatusOK {
			t.Fatalf("HTTP: %d %s", status, text)
		}
		up.has(t, "replies/0", 4)
		for i, m := range up.of("replies/0") {
			for name := range m.props {
				if strings.HasPrefix(name, "SLUICE_") && name != "SLUICE_TTL" {
					t.Errorf("message %d keeps %s", i, name)
				}
			}
			if m.props["SLUICE_TTL"] != "9s" {
				t.Errorf("message %d has lost SLUICE_TTL", i)
			}
		}
		if status, _ := s.post("/v1/topics/replies/messages?property.SLUICE_TLL=9s", "", "x"); status != http.StatusBadRequest {
			t.Errorf("an unknown reserved property gets status %d", status)
		}
	})
}

func TestProducersCannotWriteGapRecords(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, _ := upstreamOf(t, oneQueue(10))
		p := newProducer(t, s.sidecar.RocketMQAddr().String())
		m := message.Message{Topic: streams.GapTopic, Body: []byte("{}")}
		for _, batch := range [][]message.Message{{m}, {m, m}} {
			if _, err := p.SendTo(deadline(t), firstQueue(m.Topic), batch...); err == nil || protocol.AsError(err).Code != protocol.NoPermission {
				t.Errorf("a send of %d: %v", len(batch), err)
			}
		}
		if status, text := s.post("/v1/topics/SLUICE_GAPS/messages", "", "{}"); status != http.StatusForbidden {
			t.Errorf("HTTP: %d %s", status, text)
		}
		if stored := s.sidecar.Status().Accepted; stored != 0 {
			t.Errorf("%d messages are stored", stored)
		}
	})
}

func TestChainedSidecarRelaysGapRecords(t *testing.T) {
	fixture.Slow(t)
	t.Run("default group", func(t *testing.T) { testChainedSidecar(t, "") })
	t.Run("custom group", func(t *testing.T) { testChainedSidecar(t, "plant-7") })
}

func testChainedSidecar(t *testing.T, group string) {
	bubble(t, func(t *testing.T) {
		gateway, core := upstreamOf(t, oneQueue(10))
		sender, err := rocketmq.New(rocketmq.Options{NameServers: []string{gateway.sidecar.RocketMQAddr().String()}, Network: network, Group: group})
		if err != nil {
			t.Fatal(err)
		}
		child := start(t, t.TempDir(), map[string]forward.Sender{"gateway": sender}, func(s *setup) { s.EdgeID, s.DefaultQueues = "child", 1 })
		child.must("orders", "x")
		gap := streams.Gap{Topic: "orders", From: 0, To: 1, Count: 1, Upstream: "gateway", Cause: streams.Damaged}
		if err := child.sidecar.router.Streams.Lost(deadline(t), gap); err != nil {
			t.Fatal(err)
		}
		core.has(t, "orders/0", 1)
		core.has(t, "SLUICE_GAPS/0", 1)
		if edge := core.of("orders/0")[0].props["SLUICE_EDGE"]; edge != "child" {
			t.Errorf("the gateway stored SLUICE_EDGE %q, so the child's downlinks would fetch its own messages", edge)
		}
		if origin := core.of("SLUICE_GAPS/0")[0].props["SLUICE_ORIGIN"]; origin != "child" {
			t.Errorf("the relayed gap record has origin %q", origin)
		}
	})
}

func TestTracesAreAccepted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, _ := upstreamOf(t, nil)
		address := s.sidecar.RocketMQAddr().String()
		if route, err := newClient(t, address).Route(deadline(t), message.TopicTrace); err != nil || len(route.Write) != 1 {
			t.Fatalf("route %+v: %v", route, err)
		}
		r, err := newProducer(t, address).Send(deadline(t), &message.Message{Topic: message.TopicTrace, Body: []byte("trace")})
		if err != nil || r.Status != client.SendOK {
			t.Errorf("send %+v: %v", r, err)
		}
	})
}
