package rocketmq

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/client/clienttest"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/upstream/forward"
)

// replyFixture is a sender whose local clients are all connected, unless they are marked as gone.
type replyFixture struct {
	t       *testing.T
	cluster *clienttest.Cluster
	broker  *clienttest.Broker
	sender  *Driver
	offset  int

	gone     sync.Map // client id
	conns    sync.Map // client id → the broker's end of its latest connection
	received sync.Map // client id → body of its last reply
}

type requesterFunc func(*protocol.Command)

func (f requesterFunc) Call(_ context.Context, req *protocol.Command) (*protocol.Command, error) {
	f(req)
	return protocol.NewResponse(protocol.Success, "", nil, nil), nil
}

func newReplyFixture(t *testing.T) *replyFixture {
	f := &replyFixture{t: t}
	f.cluster, f.broker = oneQueue(t)
	f.cluster.Control(protocol.Heartbeat, func(r clienttest.Request) clienttest.Verdict {
		var data protocol.HeartbeatData
		if err := protocol.Unmarshal(r.Command.Body, &data); err != nil {
			t.Error(err)
		}
		f.conns.Store(data.ClientID, r.Conn)
		return clienttest.Verdict{}
	})
	f.sender = rocketMQ(t, f.cluster, Options{})
	f.sender.RelayReplies(func(id string) (forward.Requester, bool) {
		_, gone := f.gone.Load(id)
		return requesterFunc(func(req *protocol.Command) { f.received.Store(id, string(req.Body)) }), !gone
	})
	synctest.Wait()
	return f
}

// request forwards one batch with a request of each client.
func (f *replyFixture) request(ids ...string) {
	f.t.Helper()
	var ms []message.Message
	for _, id := range ids {
		ms = append(ms, withProperties(f.offset, message.PropertyReplyToClient, id))
		f.offset++
	}
	sendAll(f.t, f.sender, ms)
}

// expectReply pushes a reply as a broker does, and checks whether it arrives and is confirmed.
func (f *replyFixture) expectReply(id string, want bool) {
	f.t.Helper()
	f.received.Delete(id)
	confirmed := false
	if conn, ok := f.conns.Load(id); ok {
		h := &protocol.PushReplyMessageRequest{ProducerGroup: []byte("g"), Topic: []byte("t"), DefaultTopic: []byte("d"), BornHost: "b:1", StoreHost: "s:1"}
		resp, err := conn.(*remoting.Conn).Call(f.t.Context(), protocol.NewRequest(protocol.PushReplyMessageToClient, h, []byte("to "+id)))
		confirmed = err == nil && resp.Err() == nil
	}
	if body, _ := f.received.Load(id); confirmed != want || (body == "to "+id) != want {
		f.t.Fatalf("client %s received %v, confirmed %t; want %t", id, body, confirmed, want)
	}
}

// expectAdmission checks why a client's request is rejected; "" means that it is accepted.
func (f *replyFixture) expectAdmission(id, reason string) {
	f.t.Helper()
	if err := f.sender.ExpectReplies(id); (err == nil) != (reason == "") || err != nil && !strings.Contains(err.Error(), reason) {
		f.t.Fatalf("client %s: got %v, want %q", id, err, reason)
	}
}

func TestReplyRelay(t *testing.T) {
	fixture.Slow(t)
	runInBubble(t, "each requester registers once and gets its own replies", func(t *testing.T) {
		f := newReplyFixture(t)
		f.request("a", "b", "a")
		f.request("b")
		f.expectReply("a", true)
		f.expectReply("b", true)
		if heartbeats, singles := f.cluster.Requests(protocol.Heartbeat), f.cluster.Requests(protocol.SendMessageV2); heartbeats != 2 || singles != 4 {
			t.Errorf("%d heartbeats and %d single sends, want 2 and 4", heartbeats, singles)
		}
	})
	runInBubble(t, "a requester that has left", func(t *testing.T) {
		f := newReplyFixture(t)
		f.request("a")
		f.gone.Store("a", true)
		f.gone.Store("b", true)
		f.request("b")
		f.expectReply("a", false)
		if n := f.cluster.Requests(protocol.Heartbeat); n != 1 {
			t.Errorf("%d heartbeats, want 1", n)
		}
	})
	runInBubble(t, "a restart of the broker", func(t *testing.T) {
		f := newReplyFixture(t)
		f.request("a", "b")
		f.broker.Stop()
		f.broker.Restart()
		synctest.Wait()
		f.request("a")
		f.expectReply("a", true)
		time.Sleep(requesterHeartbeat + time.Second)
		f.expectReply("b", true)
	})
	runInBubble(t, "a rejected heartbeat does not stop forwarding", func(t *testing.T) {
		f := newReplyFixture(t)
		f.cluster.Control(protocol.Heartbeat, func(clienttest.Request) clienttest.Verdict { return clienttest.Refuse(protocol.NoPermission, "no") })
		f.request("a", "b")
		if n := len(f.broker.Messages("orders", 0)); n != 2 {
			t.Errorf("%d messages are upstream, want 2", n)
		}
		f.expectAdmission("c", "does not let the sidecar register")
		f.cluster.Control(protocol.Heartbeat, func(clienttest.Request) clienttest.Verdict { return clienttest.Verdict{} })
		time.Sleep(requesterHeartbeat + time.Second)
		f.expectAdmission("c", "")
	})
	runInBubble(t, "places are reserved before forwarding, and freed by clients that leave", func(t *testing.T) {
		f := newReplyFixture(t)
		for i := range maxRequesters {
			f.expectAdmission(fmt.Sprint(i), "")
		}
		f.request("7")
		f.gone.Store("7", true)
		f.expectAdmission("late", "256 other clients")
		f.expectAdmission("0", "")
		time.Sleep(requesterGrace)
		f.expectAdmission("late", "")
		f.expectAdmission("later", "256 other clients")
		f.request("late")
		f.expectReply("late", true)
		if n := len(f.sender.replies.registrations); n != 1 {
			t.Errorf("%d connections for replies, want 1", n)
		}
	})
	runInBubble(t, "connections are bounded and expire", func(t *testing.T) {
		f := newReplyFixture(t)
		for i := range maxRequesters {
			f.request(fmt.Sprint(i))
		}
		f.request("late")
		f.expectReply("late", false)
		time.Sleep(replyWindow - time.Second)
		f.expectReply("0", true)
		time.Sleep(2 * requesterHeartbeat)
		f.expectReply("0", false)
		f.request("late")
		f.expectReply("late", true)
	})
}
