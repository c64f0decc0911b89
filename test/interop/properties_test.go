//go:build interop

package interop

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
)

// propertyDifferences are the deliberate differences by path; docs/contributing/differences.md gives the reasons.
var propertyDifferences = map[string]string{
	"retry":                 `WAIT is "true", Apache's is "false"`,
	"retry of a timer":      `WAIT is "true", Apache's is "false"`,
	"retry of a commit":     `WAIT is "true", Apache's is "false"`,
	"dead letter":           `WAIT is "true", Apache's is "false"`,
	"dead letter of timer":  `WAIT is "true", Apache's is "false"`,
	"check":                 `WAIT is "true", Apache's is "false"`,
	"pop retry":             `RETRY_TOPIC is "popRetry", Apache's is ""`,
	"pop retry of a commit": `RETRY_TOPIC is "popCommit", Apache's is ""`,
}

// TestPropertiesAreApaches sends the same messages along every path of both brokers, and compares
// the properties that consumers get.
func TestPropertiesAreApaches(t *testing.T) {
	fixture.Slow(t)
	t.Parallel()
	apache, ours := startApache(t), startSluiceCluster(t)
	want, got := propertiesByPath(t, apache.brokerAddr(t)), propertiesByPath(t, ours.brokerAddr(t))
	for _, path := range slices.Sorted(maps.Keys(want)) {
		if difference := compareProperties(want[path], got[path]); difference != propertyDifferences[path] {
			t.Errorf("%s: difference %q, known is %q\napache: %v\n  ours: %v", path, difference, propertyDifferences[path], want[path], got[path])
		}
	}
}

// compareProperties lists the differences. Times and places need only be present in both.
func compareProperties(want, got map[string]string) string {
	all := maps.Clone(want)
	maps.Copy(all, got)
	delete(all, "SLUICE_SEQ") // the mark of a release
	var differences []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch name {
		case message.PropertyTimerOutMillis, message.PropertyTimerEnqueueMillis, message.PropertyTimerDequeueMillis, message.PropertyOriginMessageID,
			message.PropertyPopCheckPoint, message.PropertyFirstPopTime, message.PropertyPushReplyTime, message.PropertyTransactionCheckTimes:
			if want[name] != "" && got[name] != "" {
				continue
			}
		}
		if want[name] != got[name] {
			differences = append(differences, fmt.Sprintf("%s is %q, Apache's is %q", name, got[name], want[name]))
		}
	}
	return strings.Join(differences, "; ")
}

// A pathProbe is a producer and consumer on one connection to a broker.
type pathProbe struct {
	t      *testing.T
	addr   string
	client *remoting.Client
	pushed chan *protocol.Command // checks of transactions, and replies
}

func newPathProbe(t *testing.T, addr string) *pathProbe {
	p := &pathProbe{t: t, addr: addr, pushed: make(chan *protocol.Command, 64)}
	take := remoting.Route{Handler: func(_ context.Context, _ *remoting.Conn, req *protocol.Command) (*protocol.Command, error) {
		select {
		case p.pushed <- req.Clone():
		default:
		}
		return protocol.NewResponse(protocol.Success, "", nil, nil), nil
	}}
	p.client = remoting.NewClient(remoting.ClientOptions{Table: remoting.Table{protocol.CheckTransactionState: take, protocol.PushReplyMessageToClient: take}})
	var running sync.WaitGroup
	running.Go(func() { _ = p.client.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return p
}

func propertiesByPath(t *testing.T, addr string) map[string]map[string]string {
	const half = "TRAN_MSG=true PGROUP=p "
	p, got := newPathProbe(t, addr), map[string]*message.Message{}
	p.send("plain", "POP_CK=x")
	p.send("level", "DELAY=1 TIMER_DELAY_SEC=100")
	p.send("timer", "TIMER_DELAY_SEC=1")
	p.send("past", "TIMER_DELIVER_MS=1000")
	p.send("popRetry", "")
	p.commit(p.send("commit", half))
	p.commit(p.send("popCommit", half))
	batch := p.header("batch", "")
	entry, _ := message.AppendBatchEntry(nil, &message.Message{Body: []byte("x"), Properties: batch.Properties})
	batch.Batch, batch.Properties = true, []byte("WAIT\x01true\x02")
	p.must(protocol.SendBatchMessage, batch, entry)
	for _, topic := range []string{"plain", "level", "timer", "past", "commit", "batch"} {
		got[topic] = p.first(topic)
	}
	got["retry"], got["retry of a timer"] = p.sendBack(got["plain"], "a", 1), p.sendBack(got["timer"], "b", 1)
	got["retry of a commit"] = p.sendBack(got["commit"], "c", 1)
	got["dead letter"], got["dead letter of timer"] = p.sendBack(got["retry"], "a", -1), p.sendBack(got["timer"], "b", -1)
	resent := p.header("%RETRY%d", "RETRY_TOPIC=plain DELAY=3")
	resent.ReconsumeTimes, resent.MaxReconsumeTimes = 3, protocol.Some[int32](2)
	p.must(protocol.SendMessageV2, resent, []byte("x"))
	got["resent too often"] = p.first("%DLQ%d")
	got["pop of a level"], got["pop retry"], got["pop retry of a commit"] = p.pop("level", 0), p.pop("popRetry", 1), p.pop("popCommit", 1)

	// Apache's broker closes a connection two minutes after its last heartbeat, so these come last.
	beat, _ := protocol.Marshal(protocol.HeartbeatData{ClientID: "probe", ProducerDataSet: []protocol.ProducerData{{GroupName: "asked"}}})
	p.must(protocol.Heartbeat, nil, beat)
	got["check"], got["commit after a check"] = p.checked()
	got["reply"] = p.reply()

	properties := map[string]map[string]string{}
	for path, m := range got {
		properties[path] = message.ParseProperties(m.Properties)
	}
	return properties
}

func (p *pathProbe) call(code protocol.RequestCode, h protocol.Header, body []byte) *protocol.Command {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	response, err := p.client.Call(ctx, p.addr, protocol.NewRequest(code, h, body))
	if err != nil {
		p.t.Fatalf("%s: %v", code, err)
	}
	return response
}

func (p *pathProbe) must(code protocol.RequestCode, h protocol.Header, body []byte) *protocol.Command {
	p.t.Helper()
	response := p.call(code, h, body)
	if err := response.Err(); err != nil {
		p.t.Errorf("%s: %v", code, err)
	}
	return response
}

// header returns the header of a send with properties written as "A=1 B=2".
func (p *pathProbe) header(topic, properties string) *protocol.SendMessageRequestV2 {
	h := &protocol.SendMessageRequestV2{
		ProducerGroup: []byte("p"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1,
		BornTimestamp: time.Now().UnixMilli(),
		Properties:    []byte(strings.NewReplacer("=", "\x01", " ", "\x02").Replace("WAIT=true TAGS=a UNIQ_KEY=K" + topic + " " + properties)),
	}
	if strings.Contains(properties, message.PropertyTransactionPrepared) {
		h.SysFlag = int32(message.TransactionPrepared)
	}
	return h
}

func (p *pathProbe) send(topic, properties string) (sent protocol.SendMessageResponse) {
	p.t.Helper()
	if err := p.must(protocol.SendMessageV2, p.header(topic, properties), []byte("x")).DecodeHeader(&sent); err != nil {
		p.t.Fatal(err)
	}
	return sent
}

func (p *pathProbe) commit(sent protocol.SendMessageResponse) {
	p.t.Helper()
	_, offset, _ := message.ParseOffsetID(sent.MsgID)
	p.must(protocol.EndTransaction, &protocol.EndTransactionRequest{
		ProducerGroup: []byte("p"), TranStateTableOffset: sent.QueueOffset, CommitLogOffset: offset,
		CommitOrRollback: int32(message.TransactionCommit), MsgID: []byte(sent.TransactionID),
	}, nil)
}

// await repeats a request until its response has a message that was consumed that many times or more.
func (p *pathProbe) await(code protocol.RequestCode, h protocol.Header, reconsumed int32) *message.Message {
	p.t.Helper()
	var m message.Message
	err := eventually(time.Minute, func(context.Context) error {
		response := p.call(code, h, nil)
		if message.Decode(response.Body, &m) != nil || m.ReconsumeTimes < reconsumed {
			return fmt.Errorf("%s %+v: %s", code, h, describe(response))
		}
		return nil
	})
	if err != nil {
		p.t.Error(err)
	}
	return &m
}

func (p *pathProbe) first(topic string) *message.Message {
	p.t.Helper()
	return p.await(protocol.PullMessage, &protocol.PullMessageRequest{
		ConsumerGroup: []byte("g"), Topic: []byte(topic), MaxMsgNums: 1, SysFlag: protocol.PullSubscription, Subscription: []byte("*"),
	}, 0)
}

func (p *pathProbe) pop(topic string, reconsumed int32) *message.Message {
	p.t.Helper()
	return p.await(protocol.PopMessage, &protocol.PopMessageRequest{
		ConsumerGroup: []byte("popper"), Topic: []byte(topic), QueueID: protocol.AnyQueue, MaxMsgNums: 1, InvisibleTime: 5000,
		// The request is repeated, and must not expire. It must then not wait either: Apache's broker can miss a
		// message that arrives while it suspends a pop, and responds only at the expiry.
		BornTime: time.Now().Add(time.Hour).UnixMilli(),
	}, reconsumed)
}

// sendBack returns the retry of a message, or its dead letter for a negative level.
func (p *pathProbe) sendBack(m *message.Message, group string, level int32) *message.Message {
	p.t.Helper()
	p.must(protocol.ConsumerSendMsgBack, &protocol.ConsumerSendMsgBackRequest{
		Offset: m.PhysicalOffset, Group: group, DelayLevel: level, OriginTopic: m.Topic, OriginMsgID: m.ID(),
	}, nil)
	if level < 0 {
		return p.first(message.DeadLetterTopic(group))
	}
	return p.first(message.RetryTopic(group))
}

// checked leaves a transaction open until the broker asks, and then commits it.
func (p *pathProbe) checked() (asked, committed *message.Message) {
	p.t.Helper()
	p.send("checked", "TRAN_MSG=true PGROUP=asked")
	for asked = new(message.Message); asked.Topic != "checked"; {
		if err := message.Decode(p.next(protocol.CheckTransactionState).Body, asked); err != nil {
			p.t.Error(err)
			return asked, asked
		}
	}
	p.must(protocol.EndTransaction, &protocol.EndTransactionRequest{
		ProducerGroup: []byte("asked"), TranStateTableOffset: asked.QueueOffset, CommitLogOffset: asked.PhysicalOffset,
		CommitOrRollback: int32(message.TransactionCommit), FromTransactionCheck: true, MsgID: []byte("Kchecked"),
	}, nil)
	return asked, p.first("checked")
}

func (p *pathProbe) reply() *message.Message {
	p.t.Helper()
	p.must(protocol.SendReplyMessageV2, p.header("DefaultCluster_REPLY_TOPIC", "MSG_TYPE=reply CORRELATION_ID=1 REPLY_TO_CLIENT=probe"), []byte("x"))
	properties, _ := p.next(protocol.PushReplyMessageToClient).Fields.Get("properties")
	return &message.Message{Properties: properties}
}

// next returns the broker's next request with a code.
func (p *pathProbe) next(code protocol.RequestCode) *protocol.Command {
	p.t.Helper()
	for deadline := time.After(time.Minute); ; {
		select {
		case req := <-p.pushed:
			if req.RequestCode() == code {
				return req
			}
		case <-deadline:
			p.t.Errorf("the broker has sent no %s", code)
			return new(protocol.Command)
		}
	}
}
