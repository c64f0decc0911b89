package broker

import (
	"strings"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const replies = "DefaultCluster_REPLY_TOPIC"

// replyHeader is that of a reply to a client's request.
func replyHeader(client string) *protocol.SendMessageRequestV2 {
	h := sendHeader(replies, 0, "MSG_TYPE\x01reply\x02CORRELATION_ID\x0142\x02TTL\x013\x02")
	if client != "" {
		h.Properties = message.AppendProperty(h.Properties, message.PropertyReplyToClient, client)
	}
	h.SysFlag = int32(message.Compressed | message.CompressionZstd)
	return h
}

// TestReplyReachesWhoAsked: over the connection that the client made, in both forms of the request,
// and it can be looked up later.
func TestReplyReachesWhoAsked(t *testing.T) { simulate(t, testReplyReachesWhoAsked) }

func testReplyReachesWhoAsked(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.StoreReplies = true })
	pushed := make(chan *protocol.Command, 2)
	asker := e.join(t, answering(protocol.PushReplyMessageToClient, func(req *protocol.Command) (*protocol.Command, error) {
		pushed <- req.Clone()
		return protocol.NewResponse(protocol.Success, "", nil, nil), nil
	}))
	asker.beat(protocol.HeartbeatData{ClientID: "asker", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}})
	v1 := protocol.SendMessageRequest(*replyHeader("asker"))
	for i, answer := range []*protocol.Command{
		e.call(protocol.SendReplyMessageV2, replyHeader("asker"), []byte("reply")), e.call(protocol.SendReplyMessage, &v1, []byte("reply")),
	} {
		e.want(answer, protocol.Success)
		var sent protocol.SendMessageResponse
		e.decode(answer, &sent)
		var h protocol.PushReplyMessageRequest
		req := receive(t, pushed, "reply")
		if err := req.DecodeHeader(&h); err != nil {
			t.Fatal(err)
		}
		props := message.ParseProperties(h.Properties)
		if string(req.Body) != "reply" || string(h.Topic) != replies || h.SysFlag != v1.SysFlag || props["CORRELATION_ID"] != "42" ||
			props["PUSH_REPLY_TIME"] == "" || h.StoreHost != e.broker.Advertised() || !strings.HasPrefix(h.BornHost, "127.0.0.1:") {
			t.Errorf("pushed %q with %+v, properties %v", req.Body, h, props)
		}
		stored := e.next(replies, int64(i))
		if _, offset, err := message.ParseOffsetID(sent.MsgID); err != nil || offset != stored.PhysicalOffset || sent.QueueOffset != int64(i) {
			t.Errorf("answer %+v, stored at %d", sent, stored.PhysicalOffset)
		}
	}
}

// TestReplyThatCannotArrive: who replies learns why, and nothing is stored.
func TestReplyThatCannotArrive(t *testing.T) { simulate(t, testReplyThatCannotArrive) }

func testReplyThatCannotArrive(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.StoreReplies = true })
	refusing := e.join(t, answering(protocol.PushReplyMessageToClient, func(*protocol.Command) (*protocol.Command, error) {
		return nil, protocol.Errorf(protocol.SystemError, "nobody waits")
	}))
	refusing.beat(protocol.HeartbeatData{ClientID: "refusing", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}})
	for client, want := range map[string]string{"": "REPLY_TO_CLIENT", "gone": "<gone> not found", "refusing": "nobody waits"} {
		answer := e.call(protocol.SendReplyMessageV2, replyHeader(client), []byte("reply"))
		e.want(answer, protocol.SystemError)
		if _, ok := answer.Fields.Get("MSG_REGION"); !ok || !strings.Contains(answer.Remark, want) {
			t.Errorf("reply to %q: %q, want %q in it", client, answer.Remark, want)
		}
	}
	refusing.leave()
	eventually(t, "the client is gone", func() bool {
		return strings.Contains(e.call(protocol.SendReplyMessageV2, replyHeader("refusing"), nil).Remark, "not found")
	})
	if st := e.spool.Stats(); st.MaxOffset != st.MinOffset {
		t.Errorf("%d bytes were stored", st.MaxOffset-st.MinOffset)
	}
}

// TestAskerIsKnownByItsQuestion: it may ask before its first heartbeat.
func TestAskerIsKnownByItsQuestion(t *testing.T) { simulate(t, testAskerIsKnownByItsQuestion) }

func testAskerIsKnownByItsQuestion(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	asker := e.join(t, answering(protocol.PushReplyMessageToClient, func(*protocol.Command) (*protocol.Command, error) {
		return protocol.NewResponse(protocol.Success, "", nil, nil), nil
	}))
	asker.mustSend("t", 0, "REPLY_TO_CLIENT\x01asker\x02CORRELATION_ID\x0142\x02", "question")
	e.must(protocol.SendReplyMessageV2, replyHeader("asker"), []byte("reply"))
}

// TestRepliesNeedNotBeStored: then they have no place in the log, which clients are told as 0.
func TestRepliesNeedNotBeStored(t *testing.T) { simulate(t, testRepliesNeedNotBeStored) }

func testRepliesNeedNotBeStored(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	asker := e.join(t, answering(protocol.PushReplyMessageToClient, func(*protocol.Command) (*protocol.Command, error) {
		return protocol.NewResponse(protocol.Success, "", nil, nil), nil
	}))
	asker.beat(protocol.HeartbeatData{ClientID: "asker", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}})
	var sent protocol.SendMessageResponse
	e.decode(e.must(protocol.SendReplyMessageV2, replyHeader("asker"), []byte("reply")), &sent)
	if st := e.spool.Stats(); sent.MsgID != "0" || st.MaxOffset != st.MinOffset {
		t.Errorf("answer %+v, %d bytes stored", sent, st.MaxOffset-st.MinOffset)
	}
}
