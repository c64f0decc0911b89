package transaction

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// questions decodes what a producer was asked since the last call.
func (p *producer) questions(t *testing.T) (keys []string, ends []half) {
	t.Helper()
	for _, req := range p.asked {
		var h protocol.CheckTransactionStateRequest
		if err := command(t, req).DecodeHeader(&h); err != nil {
			t.Fatal(err)
		}
		var m message.Message
		if err := message.Decode(req.Body, &m); err != nil {
			t.Fatal(err)
		}
		if m.Topic != "t" || m.QueueID != 2 || h.Topic != "t" || string(m.Body) != "body of "+h.MsgID || h.TransactionID != h.MsgID ||
			m.PhysicalOffset != h.CommitLogOffset || m.QueueOffset != h.TranStateTableOffset || h.BrokerName != "broker-a" ||
			h.OffsetMsgID != message.OffsetID(m.StoreHost, m.PhysicalOffset) {
			t.Errorf("question %+v about %+v", h, m)
		}
		keys = append(keys, h.MsgID)
		ends = append(ends, half{spool.Result{PhysicalOffset: h.CommitLogOffset, QueueOffset: h.TranStateTableOffset}, h.MsgID})
	}
	p.asked = nil
	return keys, ends
}

// TestHalfMessageIsCheckedThenGivenUp (fault F69): the first question comes 6 s after the
// message, the others every 30 s, 15 of them; then the message is where an operator finds it,
// who may have it checked again.
func TestHalfMessageIsCheckedThenGivenUp(t *testing.T) {
	fixture.Bubble(t, testHalfMessageIsCheckedThenGivenUp)
}

func testHalfMessageIsCheckedThenGivenUp(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	p := b.join(1)
	h := b.begin("h")
	b.rounds(5)
	if got, _ := p.questions(t); len(got) > 0 {
		t.Fatalf("asked after 5 s")
	}
	var at []int
	for i := 6; i < 600; i++ {
		b.rounds(1)
		if got, _ := p.questions(t); len(got) > 0 {
			at = append(at, i)
		}
	}
	if len(at) != 15 || at[0] > 8 || at[14]-at[0] < 14*30 || at[14]-at[0] > 14*31 {
		t.Errorf("asked after %v s", at)
	}
	given := b.messages(message.TopicTransactionCheckMax, 0)
	if len(given) != 1 || b.Stats().Open != 0 || b.Stats().GivenUp != 1 {
		t.Fatalf("%d messages given up, %+v", len(given), b.Stats())
	}
	if topic, ok := b.topics.Get(message.TopicTransactionCheckMax); !ok || topic.ReadQueueNums != 1 {
		t.Error("the topic of messages given up is not there")
	}

	resume := func(code protocol.ResponseCode) {
		t.Helper()
		id := message.OffsetID(given[0].StoreHost, given[0].PhysicalOffset)
		_, err := b.Resume(context.Background(), nil, protocol.NewRequest(protocol.ResumeCheckHalfMessage, &protocol.ResumeCheckHalfMessageRequest{MsgID: id}, nil))
		got := protocol.Success
		if err != nil {
			got = protocol.AsError(err).Code
		}
		if got != code {
			t.Fatalf("resume: %v, want %v", err, code)
		}
	}
	resume(protocol.Success)
	resume(protocol.IllegalOperation) // asked already
	b.rounds(8)
	_, asked := p.questions(t)
	if len(asked) != 1 {
		t.Fatalf("asked %d times after the message was taken up again", len(asked))
	}
	// The producer may know it by its old place, too, and both are one transaction.
	b.end(h, committed, protocol.Success)
	b.end(asked[0], rolledBack, protocol.IllegalOperation)
	resume(protocol.IllegalOperation)
	if got := b.keys("t", 2); !slices.Equal(got, []string{"h"}) {
		t.Errorf("delivered: %q", got)
	}
}

// TestLateDecisionOnAMessageGivenUp is taken: nobody decided before.
func TestLateDecisionOnAMessageGivenUp(t *testing.T) {
	fixture.Bubble(t, testLateDecisionOnAMessageGivenUp)
}

func testLateDecisionOnAMessageGivenUp(t *testing.T) {
	b := start(t, t.TempDir(), func(_ *spool.Options, o *Options) { o.MaxChecks = 1 })
	b.join(1)
	h := b.begin("h")
	b.rounds(60)
	if b.Stats().GivenUp != 1 {
		t.Fatal("not given up")
	}
	b.end(h, committed, protocol.Success)
	b.end(h, committed, protocol.Success)
	if got := b.keys("t", 2); !slices.Equal(got, []string{"h"}) {
		t.Errorf("delivered: %q", got)
	}
}

// TestChecksCountOnlyWhenSent (fault F69): without a producer nothing is counted or written,
// however many transactions are open, and the first one who comes is asked about all.
func TestChecksCountOnlyWhenSent(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testChecksCountOnlyWhenSent)
}

func testChecksCountOnlyWhenSent(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	const n = 1200
	for i := range n {
		b.begin(fmt.Sprint(i))
	}
	b.rounds(8)
	_, before, _ := b.spool.Extent()
	b.rounds(1000)
	if _, end, _ := b.spool.Extent(); end != before {
		t.Errorf("the log grew by %d bytes", end-before)
	}
	if st := b.Stats(); st.Open != n || st.Asked != 0 || st.GivenUp != 0 {
		t.Errorf("%+v", st)
	}
	p := b.join(1)
	b.rounds(1)
	if got, _ := p.questions(t); len(got) > askedAtOnce {
		t.Errorf("%d questions at once", len(got))
	}
	b.rounds(31)
	if st := b.Stats(); st.Asked < n {
		t.Errorf("%d of %d were asked about", st.Asked, n)
	}
}

// TestImmunity (fault F69): a message says itself from when on it may be asked about.
func TestImmunity(t *testing.T) { fixture.Bubble(t, testImmunity) }

func testImmunity(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	p := b.join(1)
	b.begin("long", "CHECK_IMMUNITY_TIME_IN_SECONDS", "600")
	b.begin("default", "CHECK_IMMUNITY_TIME_IN_SECONDS", "-1")
	b.begin("nonsense", "CHECK_IMMUNITY_TIME_IN_SECONDS", "soon")
	b.begin("endless", "CHECK_IMMUNITY_TIME_IN_SECONDS", "9223372036854775807")
	b.rounds(10)
	got, _ := p.questions(t)
	if slices.Sort(got); !slices.Equal(got, []string{"default", "nonsense"}) {
		t.Errorf("asked about %q", got)
	}
	b.rounds(588)
	if got, _ := p.questions(t); slices.Contains(got, "long") {
		t.Error("asked before its time")
	}
	b = b.crash(nil) // the time goes on over a restart
	b.pass(610 * time.Second)
	p = b.join(1)
	b.rounds(1)
	if got, _ := p.questions(t); !slices.Contains(got, "long") || slices.Contains(got, "endless") {
		t.Errorf("asked about %q", got)
	}
}

// TestAnyProducerOfTheGroupIsAsked, in turn, but for those who have gone or take nothing.
func TestAnyProducerOfTheGroupIsAsked(t *testing.T) {
	fixture.Bubble(t, testAnyProducerOfTheGroupIsAsked)
}

func testAnyProducerOfTheGroupIsAsked(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	one, two, gone, full := b.join(1), b.join(2), b.join(3), b.join(4)
	ended, end := context.WithCancel(context.Background())
	end()
	gone.ctx, full.full = ended, true
	for i := range 12 {
		b.begin(fmt.Sprint(i))
	}
	b.rounds(8)
	if len(one.asked)+len(two.asked) != 12 || len(one.asked) < 4 || len(two.asked) < 4 {
		t.Errorf("asked: %d, %d", len(one.asked), len(two.asked))
	}
	if len(gone.asked) > 0 {
		t.Error("a producer who left was asked")
	}
}

// TestNumberOfChecksSurvivesARestart: 15 are the most, not 15 for each start.
func TestNumberOfChecksSurvivesARestart(t *testing.T) {
	fixture.Bubble(t, testNumberOfChecksSurvivesARestart)
}

func testNumberOfChecksSurvivesARestart(t *testing.T) {
	b := start(t, t.TempDir(), func(_ *spool.Options, o *Options) { o.MaxChecks = 2 })
	b.join(1)
	b.begin("h")
	b.rounds(11)
	passed := time.Duration(b.ahead.Load())
	b = b.crash(func(_ *spool.Options, o *Options) { o.MaxChecks = 2 })
	b.pass(passed)
	p := b.join(1)
	b.rounds(100)
	if got, _ := p.questions(t); len(got) != 1 || b.Stats().GivenUp != 1 {
		t.Errorf("asked %d more times, %+v", len(got), b.Stats())
	}
}

// TestOpenMessagesOutliveRetention: they are stored anew before the log's beginning goes, and
// a producer who knows the old place still decides.
func TestOpenMessagesOutliveRetention(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testOpenMessagesOutliveRetention)
}

func testOpenMessagesOutliveRetention(t *testing.T) {
	b := start(t, t.TempDir(), func(so *spool.Options, _ *Options) { so.MaxBytes = 12 * 64 << 10 })
	h := b.begin("h")
	for range 400 {
		b.put(message.Message{Topic: "filler", Body: make([]byte, 6000)})
		b.rounds(1)
	}
	begin, _, _ := b.spool.Extent()
	if begin <= h.PhysicalOffset {
		t.Fatal("retention took nothing")
	}
	if st := b.Stats(); st.Open != 1 || st.Lost != 0 {
		t.Fatalf("%+v", st)
	}
	b = b.crash(nil)
	b.end(h, committed, protocol.Success)
	if got := b.keys("t", 2); !slices.Equal(got, []string{"h"}) {
		t.Errorf("delivered: %q", got)
	}
	b.rounds(3)
	if halves := b.halves.Max(); halves > 40 {
		t.Errorf("%d half messages for one", halves)
	}
}

// TestRetentionWaitsForOpenMessages: a small log that fills up between two rounds, or whose
// messages were all too old when it was opened, keeps what is open until it was stored anew.
func TestRetentionWaitsForOpenMessages(t *testing.T) {
	fixture.Bubble(t, testRetentionWaitsForOpenMessages)
}

func testRetentionWaitsForOpenMessages(t *testing.T) {
	small := func(so *spool.Options, _ *Options) { so.MaxBytes = 4 * 64 << 10 }
	b := start(t, t.TempDir(), small)
	h := b.begin("h")
	b.rounds(1)
	fill := func() error {
		for range 100 {
			var batch spool.Batch
			_, err := batch.Add(b.spool.Queue("filler", 0), &message.Message{Body: make([]byte, 6000)})
			if err = errors.Join(err, b.spool.Append(&batch)); err != nil {
				return err
			}
		}
		return nil
	}
	if err := fill(); !errors.Is(err, spool.ErrFull) || !strings.Contains(err.Error(), errHeld.Error()) {
		t.Errorf("the log is full of what is needed: %v", err)
	}
	b.rounds(1)
	if err := b.spool.Retain(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := fill(); err != nil && !strings.Contains(err.Error(), errHeld.Error()) {
		t.Error(err)
	}
	b.rounds(1)
	b = b.crash(func(so *spool.Options, o *Options) {
		so.MaxAge = time.Hour
		later := func() time.Time { return time.Now().Add(48 * time.Hour) }
		so.Now, o.Now = later, later
	})
	if err := b.spool.Retain(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.end(h, committed, protocol.Success)
	if got := b.keys("t", 2); !slices.Equal(got, []string{"h"}) {
		t.Errorf("delivered: %q, %+v", got, b.Stats())
	}
}

// TestLostHalfMessageIsCounted: one that is damaged does not vanish silently.
func TestLostHalfMessageIsCounted(t *testing.T) { fixture.Bubble(t, testLostHalfMessageIsCounted) }

func testLostHalfMessageIsCounted(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	h := b.begin("h")
	b.rounds(1)
	log, err := os.OpenFile(filepath.Join(b.dir, "commitlog", fmt.Sprintf("%020d", 0)), os.O_RDWR, 0)
	if err == nil {
		_, err = log.WriteAt(make([]byte, 16), h.PhysicalOffset+100)
		err = errors.Join(err, log.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	b.rounds(8)
	if st := b.Stats(); st.Open != 0 || st.Lost != 1 {
		t.Errorf("%+v", st)
	}
}

// TestOldMessagesDoNotHoldTheGroupBack (fault F69): where the group is in both topics goes on
// though a transaction stays open, and nothing is given up before its time.
func TestOldMessagesDoNotHoldTheGroupBack(t *testing.T) {
	fixture.Bubble(t, testOldMessagesDoNotHoldTheGroupBack)
}

func testOldMessagesDoNotHoldTheGroupBack(t *testing.T) {
	b := start(t, t.TempDir(), nil)
	b.begin("open")
	for i := range 100 {
		b.end(b.begin(fmt.Sprint(i)), committed, protocol.Success)
	}
	for range 3 {
		b.pass(time.Hour)
		b.rounds(3)
	}
	halves, _ := b.offsets.Query(message.TopicTransactionHalf, Group, 0)
	ops, _ := b.offsets.Query(message.TopicTransactionOp, Group, 0)
	if halves < 100 || ops < 99 || b.Stats().Open != 1 {
		t.Errorf("the group is at %d and %d, %+v", halves, ops, b.Stats())
	}
	b.pass(73 * time.Hour)
	b.rounds(3)
	if b.Stats().GivenUp != 1 {
		t.Errorf("%+v", b.Stats())
	}
}
