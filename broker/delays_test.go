package broker

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestDelayedMessages: messages on a level and at a time come when they are due, as they
// were sent, and the answers to their sends are as for others.
func TestDelayedMessages(t *testing.T) { simulate(t, testDelayedMessages) }

func testDelayedMessages(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, so *spool.Options) {
		o.DelayLevels = message.DelayLevels{50 * time.Millisecond, 100 * time.Millisecond}
		so.DelayLevels = o.DelayLevels
	})
	e.createTopic("t", 4)
	began := time.Now()
	wait := map[string]time.Duration{"level": 50 * time.Millisecond, "beyond the last level": 100 * time.Millisecond, "time": 70 * time.Millisecond}
	for body, props := range map[string]string{
		"level": "DELAY\x011\x02TAGS\x01a\x02", "beyond the last level": "DELAY\x0199\x02TAGS\x01a\x02", "time": "TIMER_DELAY_MS\x0170\x02TAGS\x01a\x02",
	} {
		answer := e.mustSend("t", 2, props, body)
		if answer.QueueID != 2 || len(answer.MsgID) != 32 || (answer.RecallHandle != "") != (body == "time") {
			t.Errorf("%s: answered with %+v", body, answer)
		}
	}
	e.awaitMax("t", 2, 3)
	for _, m := range e.pullAll("t", 2, 0) {
		if after := time.UnixMilli(m.StoreTimestamp).Sub(began); after != wait[string(m.Body)] {
			t.Errorf("%s came after %v", m.Body, after)
		}
		level := map[string]string{"level": "1", "beyond the last level": "2"}[string(m.Body)]
		if property(&m, "TAGS") != "a" || property(&m, "DELAY") != level || property(&m, "SLUICE_DELAY_LEVEL") != "" || property(&m, "UNIQ_KEY") == "" || m.BornTimestamp != 1 {
			t.Errorf("%s came as %+v with %q", m.Body, m, m.Properties)
		}
	}
}

func TestDelayedMessagesGoWithTheirTopic(t *testing.T) {
	fixture.Slow(t)
	for name, filler := range map[string]int{"in place": 0, "moved to the log's end": 80} {
		t.Run(name, func(t *testing.T) { simulate(t, func(t *testing.T) { testDelayedMessagesGoWithTheirTopic(t, filler) }) })
	}
}

func testDelayedMessagesGoWithTheirTopic(t *testing.T, filler int) {
	dir, small := t.TempDir(), func(_ *Options, so *spool.Options) {
		so.SegmentBytes, so.MaxBytes, so.MaxMessageBytes = 64<<10, 512<<10, 32<<10
	}
	e := start(t, dir, small)
	e.createTopic("t", 1)
	e.mustSend("t", 0, "TIMER_DELAY_SEC\x01600\x02", "old timer")
	e.mustSend("t", 0, "DELAY\x0114\x02", "old level")
	e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "t"}, nil)
	e.createTopic("t", 1)
	e.mustSend("t", 0, "DELAY\x0114\x02", "new")
	e.stop()
	e = start(t, dir, small)
	for range filler {
		e.mustSend("bulk", 0, "", strings.Repeat("x", 15<<10))
		time.Sleep(2 * time.Second)
	}
	if begin, _, _ := e.spool.Extent(); (begin > 0) != (filler > 0) {
		t.Fatalf("the log begins at %d", begin)
	}
	time.Sleep(602 * time.Second)
	if got := e.pullAll("t", 0, 0); fmt.Sprint(bodies(got)) != "[new]" || property(&got[0], "DELAY") != "14" {
		t.Errorf("the new topic has %q, want only the new message with its level", bodies(got))
	}
}

// TestRecall: a message that is taken back never comes, and who asks learns what became of it.
func TestRecall(t *testing.T) { simulate(t, testRecall) }

func testRecall(t *testing.T) {
	e := start(t, t.TempDir(), withIndex)
	e.createTopic("t", 1)
	e.createTopic("u", 1)
	recall := func(topic, handle string) *protocol.Command {
		return e.call(protocol.RecallMessage, &protocol.RecallMessageRequest{Topic: topic, RecallHandle: handle}, nil)
	}
	soon := e.mustSend("t", 0, "TIMER_DELAY_MS\x012000\x02UNIQ_KEY\x01soon\x02", "soon")
	other := e.mustSend("t", 0, "TIMER_DELAY_MS\x012000\x02UNIQ_KEY\x01other\x02", "other")
	for range 2 { // who got no answer asks again
		answer := recall("t", soon.RecallHandle)
		e.want(answer, protocol.Success)
		var h protocol.RecallMessageResponse
		if e.decode(answer, &h); h.MsgID != "soon" || h.Region != defaultRegion {
			t.Errorf("answered with %+v", h)
		}
	}
	e.awaitMax("t", 0, 1)
	handle, err := message.ParseRecallHandle(other.RecallHandle)
	if err != nil {
		t.Fatal(err)
	}
	text := func(h message.RecallHandle) string { return string(h.AppendTo(nil)) }
	elsewhere, unknown, abroad, timeless := handle, handle, handle, handle
	elsewhere.Topic, unknown.UniqueKey, abroad.Broker, timeless.Time = "u", "none", "broker-b", handle.Time+1
	for name, c := range map[string]struct {
		topic, handle string
		code          protocol.ResponseCode
		remark        string
	}{
		"delivered":     {"t", other.RecallHandle, protocol.IllegalOperation, "delivered already"},
		"taken back":    {"t", soon.RecallHandle, protocol.Success, ""},
		"unknown":       {"t", text(unknown), protocol.QueryNotFound, "no such message"},
		"another topic": {"u", text(elsewhere), protocol.QueryNotFound, "no such message"},
		"another time":  {"t", text(timeless), protocol.QueryNotFound, "no such message"},
		"no match":      {"u", other.RecallHandle, protocol.IllegalOperation, "topic not match"},
		"other broker":  {"t", text(abroad), protocol.IllegalOperation, "broker-b"},
		"no topic":      {"none", other.RecallHandle, protocol.TopicNotExist, "none"},
		"no handle":     {"t", "x", protocol.IllegalOperation, "invalid"},
	} {
		if answer := recall(c.topic, c.handle); answer.ResponseCode() != c.code || !strings.Contains(answer.Remark, c.remark) {
			t.Errorf("%s: code %d %q, want %d", name, answer.Code, answer.Remark, c.code)
		}
	}
	if got := bodies(e.pullAll("t", 0, 0)); fmt.Sprint(got) != "[other]" {
		t.Errorf("came %q", got)
	}
}

// TestDelayProgressIsToldAsApacheDoes: what followers and tools ask about delayed messages.
func TestDelayProgressIsToldAsApacheDoes(t *testing.T) {
	simulate(t, testDelayProgressIsToldAsApacheDoes)
}

func testDelayProgressIsToldAsApacheDoes(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 1)
	e.mustSend("t", 0, "DELAY\x013\x02", "x")
	e.mustSend("t", 0, "TIMER_DELAY_SEC\x01100\x02", "x")
	e.wantMax(message.TopicSchedule, 2, 1)
	eventually(t, "the timer has the message", func() bool {
		info := e.runtimeInfo()
		return info["timerCongestNum"] == "1" && info["timerOffsetBehind"] == "0"
	})
	info := e.runtimeInfo()
	if info["scheduleMessageOffset_3"] != "0,1" || info["timerOffsetBehind"] != "0" || info["timerReadBehind"] != "0" {
		t.Errorf("runtime info: %v", info)
	}
	checkRuntimeInfo(t, info)
	if body := string(e.must(protocol.GetAllDelayOffset, nil, nil).Body); !strings.Contains(body, `"offsetTable":{"3":0}`) {
		t.Errorf("levels are %s", body)
	}
	var metrics struct {
		TimingCount map[string]struct {
			Count int64 `json:"count"`
		} `json:"timingCount"`
	}
	if e.unmarshal(e.must(protocol.GetTimerMetrics, nil, nil), &metrics); metrics.TimingCount["t"].Count != 1 {
		t.Errorf("metrics are %+v", metrics)
	}
	if body := e.must(protocol.GetTimerCheckPoint, nil, nil).Body; len(body) != 56 || binary.BigEndian.Uint64(body[8:]) != 0 {
		t.Errorf("check point is %x", body)
	}
	for _, topic := range []string{message.TopicWheelTimer, message.TopicSchedule} {
		e.want(e.send(topic, 0, "", "x"), protocol.NoPermission)
	}
}

// TestDelayedMessagesInLightQueues: a message is in its light queues when it is due, not before.
func TestDelayedMessagesInLightQueues(t *testing.T) { simulate(t, testDelayedMessagesInLightQueues) }

func testDelayedMessagesInLightQueues(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, so *spool.Options) {
		light(o, so)
		o.DelayLevels = message.DelayLevels{50 * time.Millisecond}
		so.DelayLevels = o.DelayLevels
	})
	e.createTopic("t", 1)
	began := time.Now()
	e.mustSend("t", 0, also("%LMQ%a")+"DELAY\x011\x02", "x")
	e.mustSend("t", 0, also("%LMQ%a")+"TIMER_DELAY_MS\x0150\x02", "x")
	e.awaitMax("%LMQ%a", 0, 2)
	wantElapsed(t, "delivery", began, 50*time.Millisecond)
	if got := e.pull(e.pullLight("%LMQ%a", 0, 0)); len(got.messages) != 2 || got.messages[0].Topic != "t" || got.messages[1].Topic != "t" {
		t.Errorf("code %d, %+v", got.code, got.messages)
	}
}
