package sidecar

import (
	"testing"

	"github.com/sluicemq/sluice/client"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// TestLocalGroupsTryAgainWhileTheUpstreamIsAway: what they fail to consume waits here, ends as
// a dead letter here, and never goes upstream.
func TestLocalGroupsTryAgainWhileTheUpstreamIsAway(t *testing.T) {
	bubble(t, testLocalGroupsTryAgainWhileTheUpstreamIsAway)
}

func testLocalGroupsTryAgainWhileTheUpstreamIsAway(t *testing.T) {
	up := newScript(down)
	s := start(t, t.TempDir(), map[string]forward.Sender{"core": up}, oneQueue(50))
	s.must("orders", "broken")
	c := newClient(t, s.sidecar.RocketMQAddr().String())
	next := func(topic string) *message.Message {
		t.Helper()
		await(t, "topic "+topic, func() bool { _, ok := s.sidecar.engine.Topics().Get(topic); return ok })
		r, err := c.Pull(deadline(t), client.PullRequest{
			Queue: protocol.MessageQueue{Topic: topic, BrokerName: "sluice"}, Group: "local", Suspend: patience / 2,
		})
		if err != nil || r.Status != client.PullFound || len(r.Messages) != 1 || string(r.Messages[0].Body) != "broken" {
			t.Fatalf("pull of %s: %v, %+v, %v", topic, r.Status, r.Messages, err)
		}
		return r.Messages[0]
	}
	giveBack := func(m *message.Message, level int32) {
		t.Helper()
		answer := s.request(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{Offset: m.PhysicalOffset, Group: "local", DelayLevel: level}, nil)
		if err := answer.Err(); err != nil {
			t.Fatal(err)
		}
	}
	first := next("orders")
	giveBack(first, 1)
	again := next("%RETRY%local")
	if waited := again.StoreTimestamp - first.StoreTimestamp; waited < 1000 || waited > 1100 || again.ReconsumeTimes != 1 {
		t.Errorf("it came again after %d ms, as number %d", waited, again.ReconsumeTimes)
	}
	giveBack(again, -1)
	next("%DLQ%local")

	up.rejudge(nil)
	s.drained("core", "orders")
	if _, r := s.health(); len(r.Lanes) != 1 || r.Lanes[0].Topic != "orders" {
		t.Errorf("lanes %+v, want one for orders", r.Lanes)
	}
	up.wantBodies(t, "orders/0", 50, []string{"broken"})
}
