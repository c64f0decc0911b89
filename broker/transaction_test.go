package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

const halfProperties = "TRAN_MSG\x01true\x02PGROUP\x01p\x02UNIQ_KEY\x01"

// half sends a message of a transaction and returns the request that commits it, as a Java
// client makes it of the answer.
func (p *peer) half(topic, key, properties string) *protocol.EndTransactionRequest {
	p.t.Helper()
	h := sendHeader(topic, 1, halfProperties+key+"\x02"+properties)
	h.SysFlag, h.BornTimestamp = int32(message.TransactionPrepared), time.Now().UnixMilli()
	end := committing(p, topic, p.must(protocol.SendMessageV2, h, []byte("body of "+key)))
	if string(end.TransactionID) != key {
		p.t.Errorf("half message %s is transaction %s", key, end.TransactionID)
	}
	return end
}

// committing makes the request that commits a half message of the answer to its send.
func committing(p *peer, topic string, answer *protocol.Command) *protocol.EndTransactionRequest {
	p.t.Helper()
	var sent protocol.SendMessageResponse
	p.decode(answer, &sent)
	_, offset, err := message.ParseOffsetID(sent.MsgID)
	if err != nil {
		p.t.Fatal(err)
	}
	return &protocol.EndTransactionRequest{
		Topic: []byte(topic), ProducerGroup: []byte("p"), TranStateTableOffset: sent.QueueOffset, CommitLogOffset: offset,
		CommitOrRollback: int32(message.TransactionCommit), MsgID: []byte(sent.TransactionID), TransactionID: []byte(sent.TransactionID),
	}
}

// TestTransaction: a half message is not read before it is committed, and never after it was
// rolled back.
func TestTransaction(t *testing.T) { simulate(t, testTransaction) }

func testTransaction(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	yes, no := e.half("t", "yes", ""), e.half("t", "no", "")
	e.mustSend("t", 1, "UNIQ_KEY\x01plain\x02", "x")
	e.must(protocol.EndTransaction, yes, nil)
	no.CommitOrRollback = int32(message.TransactionRollback)
	e.must(protocol.EndTransaction, no, nil)
	no.CommitOrRollback = int32(message.TransactionCommit)
	e.want(e.call(protocol.EndTransaction, no, nil), protocol.IllegalOperation)
	e.wantMax("t", 1, 2)
	got := e.pullAll("t", 1, 0)
	if bodies := bodies(got); !slices.Equal(bodies, []string{"x", "body of yes"}) {
		t.Fatalf("read %q", bodies)
	}
	if key := property(&got[1], message.PropertyUniqueKey); key != "yes" {
		t.Errorf("the committed message has the key %q", key)
	}
}

// TestOpenTransactionsAreShown: runtime info has how many transactions nobody has ended.
func TestOpenTransactionsAreShown(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testOpenTransactionsAreShown)
}

func testOpenTransactionsAreShown(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	h := e.half("t", "h", "")
	eventually(t, "it is open", func() bool { return e.runtimeInfo()["transactionsOpen"] == "1" })
	e.must(protocol.EndTransaction, h, nil)
	if info := e.runtimeInfo(); info["transactionsOpen"] != "0" || info["transactionsLost"] != "0" || info["transactionsGivenUp"] != "0" {
		t.Errorf("%q", info)
	}
}

// TestCommittedMessageKeepsItsDelay (fault F71): what a half message asks for counts when it is
// committed.
func TestCommittedMessageKeepsItsDelay(t *testing.T) { simulate(t, testCommittedMessageKeepsItsDelay) }

func testCommittedMessageKeepsItsDelay(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.ForwardDelayed = true })
	e.createTopic("t", 2)
	e.must(protocol.EndTransaction, e.half("t", "later", "DELAY\x013\x02"), nil)
	e.awaitMax("t", 1, 1)
	if got := e.pullAll("t", 1, 0); property(&got[0], message.PropertyDelay) != "3" {
		t.Errorf("the committed message has the properties %q", got[0].Properties)
	}
}

// TestSentBackMessageIsNoHalfMessage (fault F71): clients before 4.6.1 leave the properties of
// the transaction in what their consumer failed on.
func TestSentBackMessageIsNoHalfMessage(t *testing.T) {
	simulate(t, testSentBackMessageIsNoHalfMessage)
}

func testSentBackMessageIsNoHalfMessage(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.ForwardDelayed = true })
	h := sendHeader("%RETRY%g", 0, halfProperties+"k\x02DELAY\x013\x02")
	h.ReconsumeTimes, h.SysFlag = 1, int32(message.TransactionPrepared)
	e.must(protocol.SendMessageV2, h, []byte("again"))
	e.awaitMax("%RETRY%g", 0, 1)
}

// TestProducerIsAskedAndAnswers: the question goes to a connection of the group, and its
// answer ends the transaction.
func TestProducerIsAskedAndAnswers(t *testing.T) { simulate(t, testProducerIsAskedAndAnswers) }

func testProducerIsAskedAndAnswers(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.Transactions.Timeout = time.Millisecond })
	e.createTopic("t", 2)
	e.half("t", "k", "")
	other := e.join(t)
	body, err := protocol.Marshal(protocol.HeartbeatData{ClientID: "c", ProducerDataSet: []protocol.ProducerData{{GroupName: "p"}}})
	if err != nil {
		t.Fatal(err)
	}
	other.must(protocol.Heartbeat, nil, body)
	question := receive(t, other.pushed, "question")
	var h protocol.CheckTransactionStateRequest
	other.decode(question, &h)
	var m message.Message
	if err := message.Decode(question.Body, &m); err != nil || m.Topic != "t" || m.QueueID != 1 || string(m.Body) != "body of k" {
		t.Fatalf("asked about %+v, %v", m, err)
	}
	other.must(protocol.EndTransaction, &protocol.EndTransactionRequest{
		Topic: []byte(h.Topic), ProducerGroup: []byte("p"), TranStateTableOffset: h.TranStateTableOffset, CommitLogOffset: h.CommitLogOffset,
		CommitOrRollback: int32(message.TransactionCommit), FromTransactionCheck: true,
	}, nil)
	e.wantMax("t", 1, 1)
}

// TestTransactionsSurviveRestarts: what was answered is decided, and what is open can be.
func TestTransactionsSurviveRestarts(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testTransactionsSurviveRestarts)
}

func testTransactionsSurviveRestarts(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("t", 2)
	var open []*protocol.EndTransactionRequest
	for i := range 20 {
		h := e.half("t", fmt.Sprint(i), "")
		if i%2 == 0 {
			e.must(protocol.EndTransaction, h, nil)
		} else {
			open = append(open, h)
		}
	}
	e = start(t, e.crashCopy(t), nil)
	for _, h := range open[:5] {
		e.must(protocol.EndTransaction, h, nil)
	}
	e.stop()
	e = start(t, e.dir, nil)
	if got := e.broker.transactions.Stats().Open; got != 5 {
		t.Errorf("%d transactions are open", got)
	}
	for _, h := range open[5:] {
		e.must(protocol.EndTransaction, h, nil)
	}
	e.wantMax("t", 1, 20)
	if got := e.pullAll("t", 1, 0); len(got) != 20 {
		t.Errorf("%d messages", len(got))
	}
}
