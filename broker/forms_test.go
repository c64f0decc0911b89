package broker

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestNamespaces: a client's namespace stands before the names of its topics and groups, and inside
// those that are derived from them.
func TestNamespaces(t *testing.T) { simulate(t, testNamespaces) }

func testNamespaces(t *testing.T) {
	e := start(t, t.TempDir(), soon)
	e.mustSend("ns%t", 0, "", "body")
	consumer := e.join(t)
	consumer.heartbeat("c", "ns%g", subscription("ns%t", "*"), subscription("%RETRY%ns%g", "*"))
	m := e.next("ns%t", 0)
	e.want(e.sendBack("ns%g", m, nil), protocol.Success)
	again := e.next("%RETRY%ns%g", 0)
	e.want(e.resend("ns%g", 1, protocol.Some[int32](16), "RETRY_TOPIC\x01ns%t\x02"), protocol.Success)
	e.next("%RETRY%ns%g", 1)
	e.want(e.sendBack("ns%g", again, func(h *protocol.ConsumerSendMsgBackRequest) { h.DelayLevel = -1 }), protocol.Success)
	if dead := e.next("%DLQ%ns%g", 0); property(dead, message.PropertyRetryTopic) != "ns%t" {
		t.Errorf("dead letter's properties %q", dead.Properties)
	}
}

// TestUnitsMarkTheirTopics: operators list topics by these marks.
func TestUnitsMarkTheirTopics(t *testing.T) { simulate(t, testUnitsMarkTheirTopics) }

func testUnitsMarkTheirTopics(t *testing.T) {
	e := start(t, t.TempDir(), soon)
	for _, topic := range []string{"t", "%RETRY%g"} {
		h := sendHeader(topic, 0, "")
		h.UnitMode = true
		e.must(protocol.SendMessageV2, h, []byte("body"))
	}
	e.join(t).beat(protocol.HeartbeatData{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{GroupName: "h", UnitMode: true}}})
	e.mustSend("plain", 0, "", "body")
	for name, want := range map[string]int32{"t": 1, "%RETRY%g": 2, "%RETRY%h": 2, "plain": 0} {
		if topic, ok := e.broker.topics.Get(name); !ok || topic.TopicSysFlag != want {
			t.Errorf("%s: %+v, want flag %d", name, topic, want)
		}
	}
}

// TestTracesAreFoundByMessage: clients write what became of a message to a topic of its own, under the
// message's id and keys.
func TestTracesAreFoundByMessage(t *testing.T) { simulate(t, testTracesAreFoundByMessage) }

func testTracesAreFoundByMessage(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, func(o *Options, so *spool.Options) { withIndex(o, so); o.TraceTopic, o.AutoCreateTopics = true, false })
	const id = "7F0000010007D2A1B2C300000000000A"
	e.mustSend(message.TopicTrace, 0, "KEYS\x01"+id+" order-7\x02", "Pub\x01…")
	now := time.Now().UnixMilli()
	for _, key := range []string{id, "order-7"} {
		h := &protocol.QueryMessageRequest{Topic: message.TopicTrace, Key: key, MaxNum: 64, BeginTimestamp: now - 60_000, EndTimestamp: now + 60_000}
		if got := storedBodies(t, e.must(protocol.QueryMessage, h, nil).Body); len(got) != 1 {
			t.Errorf("by %s: %d traces", key, len(got))
		}
	}
	// Without the option the topic is like any other.
	off := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.AutoCreateTopics = false })
	off.want(off.send(message.TopicTrace, 0, "", "x"), protocol.TopicNotExist)
	start(t, t.TempDir(), nil).mustSend(message.TopicTrace, 0, "", "x")
}

// TestCompressedBodiesStayAsTheyAre (fault F52): a broker that looked inside could make them larger
// than it stores.
func TestCompressedBodiesStayAsTheyAre(t *testing.T) { simulate(t, testCompressedBodiesStayAsTheyAre) }

func testCompressedBodiesStayAsTheyAre(t *testing.T) {
	e := start(t, t.TempDir(), soon)
	for i, kind := range []message.SysFlag{0, message.CompressionLZ4, message.CompressionZstd, message.CompressionZlib} {
		flag := message.Compressed | kind
		h := sendHeader("t", 0, "")
		h.SysFlag = int32(flag)
		body := fmt.Sprintf("%x: looks like nothing that it says", kind) // nobody tries
		e.must(protocol.SendMessageV2, h, []byte(body))
		m := e.next("t", int64(i))
		e.want(e.sendBack("g", m, nil), protocol.Success)
		for _, m := range []*message.Message{m, e.next("%RETRY%g", int64(i))} {
			if string(m.Body) != body || m.SysFlag != flag {
				t.Errorf("%s: flag %x, body %q; want %x, %q", m.Topic, m.SysFlag, m.Body, flag, body)
			}
		}
	}
}

// TestBrokerWithIPv6Address (fault F68): both hosts are in the record, ids are longer, and lead to the
// message.
func TestBrokerWithIPv6Address(t *testing.T) {
	if probe, err := net.Listen("tcp6", "[::1]:0"); err != nil {
		t.Skip("this machine has no IPv6: ", err)
	} else {
		probe.Close()
	}
	e := start(t, t.TempDir(), func(o *Options, so *spool.Options) { soon(o, so); o.Listen = "[::1]:0" })
	sent := e.mustSend("t", 0, "", "body")
	m := e.next("t", 0)
	loopback := netip.IPv6Loopback()
	if m.BornHost.Addr() != loopback || m.StoreHost != e.broker.Addr() || m.SysFlag != message.BornHostV6|message.StoreHostV6 {
		t.Errorf("born at %v, stored at %v, flag %x", m.BornHost, m.StoreHost, m.SysFlag)
	}
	store, offset, err := message.ParseOffsetID(sent.MsgID)
	if len(sent.MsgID) != 56 || err != nil || store != e.broker.Addr() || offset != m.PhysicalOffset {
		t.Errorf("id %s: %v %d %v", sent.MsgID, store, offset, err)
	}
	if got := storedBodies(t, e.must(protocol.ViewMessageByID, &protocol.ViewMessageRequest{Offset: offset}, nil).Body); fmt.Sprint(got) != "[body]" {
		t.Errorf("by id: %q", got)
	}
	var first protocol.GetEarliestMsgStoreTimeResponse
	e.decode(e.must(protocol.GetEarliestMsgStoreTime, &protocol.GetEarliestMsgStoreTimeRequest{Topic: "t"}, nil), &first)
	if first.Timestamp != m.StoreTimestamp {
		t.Errorf("earliest message at %d, want %d", first.Timestamp, m.StoreTimestamp)
	}
	e.want(e.sendBack("g", m, nil), protocol.Success)
	if again := e.next("%RETRY%g", 0); again.BornHost != m.BornHost || property(again, message.PropertyOriginMessageID) != sent.MsgID {
		t.Errorf("retry born at %v, properties %q", again.BornHost, again.Properties)
	}
	e.want(e.sendBatch("t", 0, batchOf(t, "a", "b")), protocol.Success)
	if got := e.next("t", 2); got.StoreHost != e.broker.Addr() || string(got.Body) != "b" {
		t.Errorf("batch stored at %v: %q", got.StoreHost, got.Body)
	}
}
