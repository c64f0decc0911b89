package streams

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/memnet"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
)

// A producer is one connection to the door of a site.
type producer struct {
	*site
	client *remoting.Client
	ctx    context.Context
}

func connect(t *testing.T, u setup) *producer {
	u.network = memnet.New()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	p := &producer{start(t, u), remoting.NewClient(remoting.ClientOptions{Network: u.network}), ctx}
	t.Cleanup(run(p.client.Run))
	return p
}

func sendTo(topic, props string, flag message.SysFlag) *protocol.Command {
	return protocol.NewRequest(protocol.SendMessageV2, &protocol.SendMessageRequestV2{
		ProducerGroup: []byte("p"), Topic: []byte(topic), DefaultTopic: []byte(message.TopicAutoCreate), DefaultTopicQueueNums: 1,
		BornTimestamp: time.Now().UnixMilli(), SysFlag: int32(flag), Properties: []byte(props),
	}, []byte("x"))
}

// begin sends a request, and returns what waits for its answer and checks code and level.
func (p *producer) begin(req *protocol.Command) func(protocol.ResponseCode, string) {
	answers := make(chan string, 1)
	p.client.CallAsync(p.ctx, p.broker.Advertised(), req, func(answer *protocol.Command, err error) {
		if err != nil {
			answers <- err.Error()
			return
		}
		level, _ := answer.Fields.Get(protocol.FieldLevel)
		answers <- fmt.Sprintf("%d %s", answer.ResponseCode(), level)
	})
	return func(code protocol.ResponseCode, level string) {
		p.t.Helper()
		if got, want := <-answers, fmt.Sprintf("%d %s", code, level); got != want {
			p.t.Fatalf("answer %q, want %q", got, want)
		}
	}
}

func (p *producer) call(code protocol.RequestCode, h protocol.Header) {
	p.t.Helper()
	p.begin(protocol.NewRequest(code, h, nil))(protocol.Success, "")
}

func TestAnswerSaysTheLevelReached(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testAnswerSaysTheLevelReached)
}

func testAnswerSaysTheLevelReached(t *testing.T) {
	const noWait = "WAIT\x01false\x02"
	for _, tt := range []struct {
		ack         protocol.Level
		flush       spool.FlushMode
		props, want string
	}{
		{0, spool.FlushSync, "", "flushed"},
		{0, spool.FlushSync, noWait, "written"},
		{0, spool.FlushAsync, "", "written"},
		{protocol.LevelMemory, spool.FlushSync, "", "written"},
		{protocol.LevelFlushed, spool.FlushAsync, noWait, "flushed"},
	} {
		u := with(Policy{Ack: tt.ack})
		u.store.Flush = tt.flush
		p := connect(t, u)
		if p.begin(sendTo("t", tt.props, 0))(protocol.Success, tt.want); tt.want == "flushed" && p.spool.Durable() == 0 {
			t.Errorf("%+v: nothing is flushed", tt)
		}
	}
}

func TestWaitForAnUpstreamHoldsUpNeitherConnectionNorStop(t *testing.T) {
	fixture.Bubble(t, testWaitForAnUpstreamHoldsUpNeitherConnectionNorStop)
}

func testWaitForAnUpstreamHoldsUpNeitherConnectionNorStop(t *testing.T) {
	p := connect(t, with(Policy{Ack: protocol.LevelUpstream, AckTimeout: time.Hour}))
	first := p.begin(sendTo("t", "", 0))
	must(t, p.queue("t").Wait(p.ctx, 0))
	second := p.begin(sendTo("t", "", 0))
	must(t, p.queue("t").Wait(p.ctx, 1))
	p.begin(sendTo("other", "", 0))(protocol.Success, "flushed")
	p.forward("core", "t", 1)
	first(protocol.Success, "upstream")
	p.stop()
	second(protocol.FlushSlaveTimeout, "flushed")
}

func TestLevelUpstreamTakesAnAcknowledgementInTime(t *testing.T) {
	bubble(t, with(Policy{Ack: protocol.LevelUpstream}), func(t *testing.T, s *site) {
		time.AfterFunc(time.Second, func() {
			s.cursor("core", "t").Advance(1) // parked
			s.forward("core", "t", 2)
		})
		began := time.Now()
		r, err := s.offer("t", 3, 1)
		must(t, err)
		got := fmt.Sprint(r[0].Level, r[1].Level, r[2].Level, r[2].Wanted, time.Since(began), s.stream("s").Unconfirmed)
		if got != "flushed upstream flushed upstream 2s 2" {
			t.Error(got)
		}
	})
}

func TestBurstIsJudgedSendBySendAndWaitsOnce(t *testing.T) {
	bubble(t, with(Policy{MaxMessages: 1, WhenFull: Block}), func(t *testing.T, s *site) {
		var b spool.Batch
		var sends []broker.Send
		for i, topic := range []string{"t", "other", "t", "other", "t", "t", "other"} {
			_, err := b.Add(s.queue(topic), &message.Message{Body: fmt.Append(nil, i)})
			must(t, err)
			sends = append(sends, broker.Send{Topic: topic, First: i, Count: 1})
		}
		time.AfterFunc(time.Second, func() { s.forward("core", "t", 1) })
		began := time.Now()
		s.Append(t.Context(), &b, sends)
		took := time.Since(began)
		s = s.restart()
		limited, _ := s.read("t", 0)
		others, _ := s.read("other", 0)
		if got := fmt.Sprintf("%s %s %v", limited, others, took); got != "[0 2] [1 3 6] 2s" {
			t.Error(got)
		}
		for i, send := range sends {
			if (send.Err != nil) != (i == 4 || i == 5) {
				t.Errorf("send %d: %v", i, send.Err)
			}
		}
	})
}

func TestCommitCountsAndIsNotRefused(t *testing.T) {
	fixture.Bubble(t, testCommitCountsAndIsNotRefused)
}

func testCommitCountsAndIsNotRefused(t *testing.T) {
	p := connect(t, with(Policy{MaxMessages: 1}))
	const half = "TRAN_MSG\x01true\x02PGROUP\x01p\x02"
	p.begin(sendTo("t", half, message.TransactionPrepared))(protocol.Success, "flushed")
	p.put("t", 1, 1)
	p.begin(sendTo("t", half, message.TransactionPrepared))(protocol.ServiceNotAvailable, "")
	p.call(protocol.EndTransaction, &protocol.EndTransactionRequest{ProducerGroup: []byte("p"), CommitOrRollback: int32(message.TransactionCommit)})
	must(t, p.queue("t").Wait(p.ctx, 1))
	p.holds("s", 2)
	p.call(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "t"})
	p.wantGaps("t 0-2 topic-deleted core")
	p.holds("s", 0)
}

func TestMessagesAreHeldUntilTheGroupHasConsumedThem(t *testing.T) {
	fixture.Bubble(t, testMessagesAreHeldUntilTheGroupHasConsumedThem)
}

func testMessagesAreHeldUntilTheGroupHasConsumedThem(t *testing.T) {
	p := connect(t, with(Policy{RetainFor: []string{"g"}}))
	_, err := p.broker.Groups().Ensure("g")
	must(t, err)
	p.put("t", 5, 1)
	p.forward("core", "t", 5)
	p.holds("s", 5)
	p.call(protocol.UpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequest{ConsumerGroup: "g", Topic: "t", CommitOffset: 2})
	p.round()
	p.holds("s", 3)
	p.call(protocol.PopMessage, &protocol.PopMessageRequest{
		ConsumerGroup: []byte("g"), Topic: []byte("t"), MaxMsgNums: 3, InvisibleTime: 600_000, PollTime: 60_000, BornTime: time.Now().UnixMilli(),
	})
	p.round()
	p.holds("s", 3) // popped is not consumed
	p.put(message.RetryPrefix+"g", 1, 1)
	p.holds("s", 4) // nor is what is to be tried again
}
