package broker

import (
	"context"
	"fmt"
	"testing"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// answering is a consumer's table with one answer.
func answering(code protocol.RequestCode, answer func(req *protocol.Command) (*protocol.Command, error)) remoting.Table {
	return remoting.Table{code: {Handler: func(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		return answer(req)
	}}}
}

func TestRunningInfoComesFromTheConsumer(t *testing.T) {
	simulate(t, testRunningInfoComesFromTheConsumer)
}

func testRunningInfoComesFromTheConsumer(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	told := []byte(`{"properties":{"PROP_CLIENT_VERSION":"V5_4_0"},"mqTable":{{"topic":"t","brokerName":"b","queueId":1}:{}}}`)
	consumer := e.join(t, answering(protocol.GetConsumerRunningInfo, func(req *protocol.Command) (*protocol.Command, error) {
		var h protocol.GetConsumerRunningInfoRequest
		if err := req.DecodeHeader(&h); err != nil {
			return nil, err
		}
		if !h.JstackEnable {
			return nil, protocol.Errorf(protocol.SystemError, "group %s, client %s", h.ConsumerGroup, h.ClientID)
		}
		return protocol.NewResponse(protocol.Success, "", nil, told), nil
	}))
	consumer.heartbeat("c1", "g", subscription("t", "*"))
	ask := func(group, client string, jstack bool) *protocol.Command {
		return e.call(protocol.GetConsumerRunningInfo, &protocol.GetConsumerRunningInfoRequest{ConsumerGroup: group, ClientID: client, JstackEnable: jstack}, nil)
	}
	if answer := ask("g", "c1", true); answer.ResponseCode() != protocol.Success || string(answer.Body) != string(told) {
		t.Errorf("answer %d %q %q, want what the consumer said", answer.Code, answer.Remark, answer.Body)
	}
	if answer := ask("g", "c1", false); answer.ResponseCode() != protocol.SystemError || answer.Remark != "group g, client c1" {
		t.Errorf("answer %d %q, want the consumer's refusal", answer.Code, answer.Remark)
	}
	for _, who := range [][2]string{{"g", "c2"}, {"none", "c1"}, {"g", ""}} {
		answer := ask(who[0], who[1], false)
		if want := fmt.Sprintf("The Consumer <%s> <%s> not online", who[0], who[1]); answer.ResponseCode() != protocol.SystemError || answer.Remark != want {
			t.Errorf("answer %d %q, want %q", answer.Code, answer.Remark, want)
		}
	}
	consumer.leave()
	eventually(t, "the consumer is gone", func() bool { return ask("g", "c1", true).ResponseCode() == protocol.SystemError })
}

// A consumer that is asked to consume a message gets it as a pull would give it.
func TestConsumeDirectlyHandsTheMessageToTheConsumer(t *testing.T) {
	simulate(t, testConsumeDirectlyHandsTheMessageToTheConsumer)
}

func testConsumeDirectlyHandsTheMessageToTheConsumer(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	var got message.Message
	consumer := e.join(t, answering(protocol.ConsumeMessageDirectly, func(req *protocol.Command) (*protocol.Command, error) {
		var h protocol.ConsumeMessageDirectlyRequest
		if err := req.DecodeHeader(&h); err != nil {
			return nil, err
		}
		if h.BrokerName != "broker-a" || h.TopicSysFlag != protocol.Some[int32](0) || h.GroupSysFlag != protocol.Some[int32](0) {
			return nil, protocol.Errorf(protocol.InvalidParameter, "header %+v", h)
		}
		if err := message.Decode(req.Body, &got); err != nil {
			return nil, err
		}
		return protocol.NewJSONResponse(nil, protocol.ConsumeMessageDirectlyResult{ConsumeResult: protocol.ConsumeSuccess, SpentTimeMills: 7})
	}))
	consumer.heartbeat("c1", "g", subscription("t", "*"))
	sent := e.mustSend("t", 0, "KEYS\x01k\x02", "again")
	header := &protocol.ConsumeMessageDirectlyRequest{ConsumerGroup: "g", ClientID: "c1", MsgID: sent.MsgID, Topic: "t"}
	var result protocol.ConsumeMessageDirectlyResult
	e.unmarshal(e.must(protocol.ConsumeMessageDirectly, header, nil), &result)
	if result.ConsumeResult != protocol.ConsumeSuccess || result.SpentTimeMills != 7 {
		t.Errorf("result %+v", result)
	}
	if string(got.Body) != "again" || property(&got, "KEYS") != "k" || property(&got, message.PropertyCRC32) != "" {
		t.Errorf("the consumer got %q with %q", got.Body, got.Properties)
	}
	header.MsgID = "nonsense"
	e.want(e.call(protocol.ConsumeMessageDirectly, header, nil), protocol.InvalidParameter)
	header.MsgID = message.OffsetID(e.broker.Addr(), 1<<40)
	e.want(e.call(protocol.ConsumeMessageDirectly, header, nil), protocol.SystemError)
}

func TestConsumerStatusIsCollectedFromAllWhoAnswer(t *testing.T) {
	simulate(t, testConsumerStatusIsCollectedFromAllWhoAnswer)
}

func testConsumerStatusIsCollectedFromAllWhoAnswer(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	for i := range 3 {
		client := fmt.Sprint("c", i)
		e.join(t, answering(protocol.GetConsumerStatusFromClient, func(req *protocol.Command) (*protocol.Command, error) {
			var h protocol.GetConsumerStatusRequest
			if err := req.DecodeHeader(&h); err != nil || i == 2 {
				return nil, protocol.Errorf(protocol.SystemError, "no: %v", err)
			}
			return protocol.NewJSONResponse(nil, protocol.ConsumerStatusBody{MessageQueueTable: map[protocol.MessageQueue]int64{
				{Topic: h.Topic, BrokerName: "b", QueueID: int32(i)}: int64(10 + i),
			}})
		})).heartbeat(client, "g", subscription("t", "*"))
	}
	ask := func(group, client string) (body protocol.ConsumerStatusBody) {
		e.unmarshal(e.must(protocol.InvokeBrokerToGetConsumerStatus, &protocol.GetConsumerStatusRequest{Topic: "t", Group: group, ClientAddr: client}, nil), &body)
		return body
	}
	all := ask("g", "").ConsumerTable
	if len(all) != 2 || all["c1"][protocol.MessageQueue{Topic: "t", BrokerName: "b", QueueID: 1}] != 11 {
		t.Errorf("told %v, want c0 and c1", all)
	}
	if one := ask("g", "c0").ConsumerTable; len(one) != 1 || len(one["c0"]) != 1 {
		t.Errorf("told %v, want c0", one)
	}
	answer := e.call(protocol.InvokeBrokerToGetConsumerStatus, &protocol.GetConsumerStatusRequest{Topic: "t", Group: "none"}, nil)
	if answer.ResponseCode() != protocol.SystemError || answer.Remark != "No Any Consumer online in the consumer group: [none]" {
		t.Errorf("answer %d %q", answer.Code, answer.Remark)
	}
}
