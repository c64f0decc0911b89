package broker

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// encoded returns properties that are written as "A=1 B=2".
func encoded(text string) string {
	return strings.NewReplacer("=", "\x01", " ", "\x02").Replace(text + " ")
}

// wantHistory compares the properties of m, without its mark and those that every message has. "*" stands for a time or an id.
func wantHistory(t *testing.T, path string, m *message.Message, want string) {
	t.Helper()
	props := message.ParseProperties(m.Properties)
	var got []string
	for _, name := range slices.Sorted(maps.Keys(props)) {
		switch name {
		case "CLUSTER", "MSG_REGION", "TRACE_ON", "UNIQ_KEY", "SLUICE_SEQ":
		case "TIMER_OUT_MS", "TIMER_ENQUEUE_MS", "TIMER_DEQUEUE_MS", "ORIGIN_MESSAGE_ID", "POP_CK", "1ST_POP_TIME":
			got = append(got, name+"=*")
		default:
			got = append(got, name+"="+props[name])
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%s:\n got %s\nwant %s", path, strings.Join(got, " "), want)
	}
}

// TestConsumersSeeApachesProperties has the values that TestPropertiesAreApaches in test/interop compares with Apache's.
func TestConsumersSeeApachesProperties(t *testing.T) { simulate(t, testConsumersSeeApachesProperties) }

func testConsumersSeeApachesProperties(t *testing.T) {
	const timerMarks = "TIMER_DEQUEUE_MS=* TIMER_ENQUEUE_MS=* TIMER_OUT_MS=*"
	e := start(t, t.TempDir(), nil)
	e.mustSend("level", 0, encoded("DELAY=2 TIMER_DELAY_SEC=100"), "x")
	e.mustSend("timer", 0, encoded("TIMER_DELAY_SEC=3"), "x")
	e.must(protocol.EndTransaction, committing(e.peer, "commit", e.send("commit", 0, halfProperties+"k\x02", "x")), nil)
	level, timer, commit := e.next("level", 0), e.next("timer", 0), e.next("commit", 0)
	wantHistory(t, "level", level, "DELAY=2 REAL_QID=0 REAL_TOPIC=level")
	wantHistory(t, "timer", timer, "REAL_QID=0 REAL_TOPIC=timer TIMER_DELAY_SEC=3 "+timerMarks)
	wantHistory(t, "commit", commit, "PGROUP=p TRAN_MSG=true __transactionId__=k")

	began := time.Now()
	e.want(e.sendBack("a", timer, nil), protocol.Success)
	e.want(e.sendBack("b", commit, nil), protocol.Success)
	wantHistory(t, "retry of a timer", e.next("%RETRY%a", 0), "DELAY=3 ORIGIN_MESSAGE_ID=* REAL_QID=0 REAL_TOPIC=%RETRY%a RETRY_TOPIC=timer "+timerMarks)
	wantHistory(t, "retry of a commit", e.next("%RETRY%b", 0),
		"DELAY=3 ORIGIN_MESSAGE_ID=* PGROUP=p REAL_QID=0 REAL_TOPIC=%RETRY%b RETRY_TOPIC=commit TRAN_MSG=true __transactionId__=k")
	wantElapsed(t, "the retries", began, 10*time.Second)

	began = time.Now()
	e.want(e.sendBack("a", timer, func(h *protocol.ConsumerSendMsgBackRequest) { h.DelayLevel = -1 }), protocol.Success)
	wantHistory(t, "dead letter", e.next("%DLQ%a", 0),
		"DELAY=0 ORIGIN_MESSAGE_ID=* REAL_QID=0 REAL_TOPIC=timer RETRY_TOPIC=timer TIMER_DELAY_SEC=3 "+timerMarks)
	wantElapsed(t, "the dead letter", began, 0)

	began = time.Now()
	again := e.popUntil(popHeader("level", 1, time.Second, time.Second), 2).messages[1]
	wantHistory(t, "pop retry", &again, "1ST_POP_TIME=* DELAY=2 ORIGIN_GROUP=g POP_CK=* REAL_QID=0 REAL_TOPIC=level RETRY_TOPIC=level")
	if took := time.Since(began); took >= 5*time.Second {
		t.Errorf("the popped message came again after %v: it has waited for its level twice", took)
	}
}

func TestChecksAreCountedInTheMessage(t *testing.T) { simulate(t, testChecksAreCountedInTheMessage) }

func testChecksAreCountedInTheMessage(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.Transactions.CheckInterval = time.Second })
	e.want(e.callJSON(protocol.Heartbeat, protocol.HeartbeatData{ClientID: "c", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}}), protocol.Success)
	end := committing(e.peer, "t", e.send("t", 0, halfProperties+encoded("k TRANSACTION_CHECK_TIMES=99"), "x"))
	for _, want := range []string{"1", "2"} {
		var m message.Message
		if err := message.Decode(receive(t, e.pushed, "check").Body, &m); err != nil || property(&m, "TRANSACTION_CHECK_TIMES") != want {
			t.Fatalf("check %s has the properties %q (%v)", want, m.Properties, err)
		}
	}
	e.must(protocol.EndTransaction, end, nil)
	wantHistory(t, "commit", e.next("t", 0), "PGROUP=p TRANSACTION_CHECK_TIMES=2 TRAN_MSG=true __transactionId__=k")
}

// TestRepublishedCommitIsNoHalfMessage: only the prepared flag makes a transaction of a consumed message.
func TestRepublishedCommitIsNoHalfMessage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.must(protocol.EndTransaction, committing(e.peer, "t", e.send("t", 0, halfProperties+"k\x02", "x")), nil)
		h := sendHeader("u", 0, string(e.next("t", 0).Properties))
		e.must(protocol.SendMessageV2, h, []byte("plain"))
		h.SysFlag = int32(message.TransactionPrepared)
		end := committing(e.peer, "u", e.must(protocol.SendMessageV2, h, []byte("half")))
		time.Sleep(time.Second)
		if got := bodies(e.pullAll("u", 0, 0)); !slices.Equal(got, []string{"plain"}) {
			t.Errorf("before the commit the topic has %q", got)
		}
		e.must(protocol.EndTransaction, end, nil)
		if got := e.next("u", 1); string(got.Body) != "half" {
			t.Errorf("after the commit comes %q", got.Body)
		}
	})
}
