package broker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

func (p *peer) deleteTopic(name string) {
	p.t.Helper()
	p.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: name}, nil)
}

// reopen stops or crashes an engine, and starts another on its store.
func (e *engine) reopen(t *testing.T, crash bool, change func(*Options, *spool.Options)) *engine {
	t.Helper()
	dir := e.dir
	if crash {
		dir = e.crashCopy(t)
	}
	e.stop()
	return start(t, dir, change)
}

func TestWaitingMessagesOfEveryKindGoWithTheirTopic(t *testing.T) {
	fixture.Slow(t)
	for name, filler := range map[string]int{"in place": 0, "moved to the log's end": 50} {
		t.Run(name, func(t *testing.T) {
			restartAndCrash(t, func(t *testing.T, crash bool) { testWaitingMessagesGoWithTheirTopic(t, crash, filler) })
		})
	}
}

func testWaitingMessagesGoWithTheirTopic(t *testing.T, crash bool, filler int) {
	small := func(_ *Options, so *spool.Options) {
		so.SegmentBytes, so.MaxBytes, so.MaxMessageBytes = 64<<10, 512<<10, 32<<10
	}
	e := start(t, t.TempDir(), small)
	e.mustSend("source", 0, "", "old retry")
	e.want(e.sendBack("g", e.next("source", 0), func(h *protocol.ConsumerSendMsgBackRequest) { h.DelayLevel = 6 }), protocol.Success)
	for _, topic := range []string{"t", "gone", "kept"} {
		e.mustSend(topic, 1, encoded("TIMER_DELAY_SEC=120"), "timer")
		e.mustSend(topic, 1, encoded("DELAY=6"), "level")
	}
	e.half("t", "old", "")
	e.half("kept", "kept", "")
	for _, topic := range []string{"t", "gone", "%RETRY%g"} {
		e.deleteTopic(topic)
	}
	e.createTopic("t", 2)
	e.half("t", "new", "")
	e = e.reopen(t, crash, small)
	for range filler {
		e.mustSend("bulk", 0, "", strings.Repeat("x", 15<<10))
		time.Sleep(2 * time.Second)
	}
	if begin, _, _ := e.spool.Extent(); (begin > 0) != (filler > 0) {
		t.Fatalf("the log begins at %d", begin)
	}
	for _, half := range e.pullAll(message.TopicTransactionHalf, 0, e.spool.Queue(message.TopicTransactionHalf, 0).Min()) {
		e.call(protocol.EndTransaction, &protocol.EndTransactionRequest{ // it fails for one that was rolled back
			ProducerGroup: []byte("p"), TranStateTableOffset: half.QueueOffset, CommitLogOffset: half.PhysicalOffset,
			CommitOrRollback: int32(message.TransactionCommit),
		}, nil)
	}
	time.Sleep(125*time.Second - time.Duration(filler)*2*time.Second)
	if got := bodies(e.pullAll("t", 1, 0)); fmt.Sprint(got) != "[body of new]" {
		t.Errorf("the new topic has %q", got)
	}
	if got := e.pullAll("kept", 1, 0); len(got) != 3 {
		t.Errorf("the topic that was not deleted has %q", bodies(got))
	}
	for _, topic := range []string{"gone", "%RETRY%g"} {
		if _, ok := e.broker.topics.Get(topic); ok || e.spool.Queue(topic, 0).Max()+e.spool.Queue(topic, 1).Max() > 0 {
			t.Errorf("%s exists again", topic)
		}
	}
	if info := e.runtimeInfo(); info["transactionsOpen"] != "0" || e.broker.delays.Figures().Waiting != 0 {
		t.Errorf("%s transactions are open, and the timer has %+v", info["transactionsOpen"], e.broker.delays.Figures())
	}
}

func TestHalfMessageOfADeletedTopicIsRolledBackUnasked(t *testing.T) {
	fixture.Slow(t)
	restartAndCrash(t, func(t *testing.T, crash bool) {
		e := start(t, t.TempDir(), nil)
		e.want(e.callJSON(protocol.Heartbeat, protocol.HeartbeatData{ClientID: "c", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}}), protocol.Success)
		end := e.half("t", "k", "")
		e.deleteTopic("t")
		time.Sleep(10 * time.Second)
		if len(e.pushed) > 0 {
			t.Error("the producer was asked")
		}
		e = e.reopen(t, crash, nil)
		e.want(e.call(protocol.EndTransaction, end, nil), protocol.IllegalOperation)
	})
}

func TestGivenUpMessageOfADeletedTopicCannotBeResumed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) {
			o.Transactions.MaxChecks, o.Transactions.CheckInterval = 1, time.Second
		})
		e.want(e.callJSON(protocol.Heartbeat, protocol.HeartbeatData{ClientID: "c", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}}), protocol.Success)
		e.half("t", "k", "")
		m := e.next(message.TopicTransactionCheckMax, 0)
		e.deleteTopic("t")
		e.createTopic("t", 2)
		resume := &protocol.ResumeCheckHalfMessageRequest{MsgID: message.OffsetID(m.StoreHost, m.PhysicalOffset)}
		e.want(e.call(protocol.ResumeCheckHalfMessage, resume, nil), protocol.TopicNotExist)
	})
}

func TestDeletedTopicsWaitingMessagesStayGoneAfterAPromotion(t *testing.T) {
	fixture.Slow(t)
	m, slave := startPair(t)
	m.createTopic("t", 2)
	m.mustSend("t", 1, encoded("TIMER_DELAY_MS=1000"), "old timer")
	m.mustSend("t", 1, encoded("DELAY=1"), "old level")
	old := m.half("t", "old", "")
	m.deleteTopic("t")
	noError(t, slave.spool.ApplyTombstones(m.spool.Tombstones())) // as replication does
	m.createTopic("t", 2)
	m.stop()
	slave.stop()

	promoted := startMaster(t, slave.dir, nil)
	promoted.call(protocol.EndTransaction, old, nil)
	promoted.mustSend("t", 1, encoded("TIMER_DELAY_MS=1000"), "new")
	promoted.mustSend("t", 1, encoded("DELAY=1"), "new")
	eventually(t, "the new messages are due", func() bool { return promoted.spool.Queue("t", 1).Max() >= 2 })
	if got := bodies(promoted.pullAll("t", 1, 0)); fmt.Sprint(got) != "[new new]" {
		t.Errorf("the new topic has %q", got)
	}
}
