package broker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

func popHeader(topic string, max int32, invisible, hold time.Duration) *protocol.PopMessageRequest {
	return &protocol.PopMessageRequest{
		ConsumerGroup: []byte("g"), Topic: []byte(topic), QueueID: protocol.AnyQueue, MaxMsgNums: max,
		InvisibleTime: invisible.Milliseconds(), PollTime: hold.Milliseconds(),
	}
}

// popped is the answer to a pop, and the handles that a client makes of it.
type popped struct {
	code     protocol.ResponseCode
	remark   string
	header   protocol.PopMessageResponse
	messages []message.Message
	handles  []string
}

func (p *peer) pop(h *protocol.PopMessageRequest) popped {
	p.t.Helper()
	return p.decodePop(string(h.Topic), p.call(protocol.PopMessage, h, nil))
}

// decodePop reads an answer as Apache's Java client does.
func (p *peer) decodePop(topic string, answer *protocol.Command) popped {
	p.t.Helper()
	got := popped{code: answer.ResponseCode(), remark: answer.Remark}
	p.decode(answer, &got.header)
	starts := map[string]string{}
	for part := range strings.SplitSeq(got.header.StartOffsetInfo, ";") {
		if at := strings.LastIndexByte(part, ' '); at > 0 {
			if starts[part[:at]] != "" {
				p.t.Errorf("a queue twice in %q", got.header.StartOffsetInfo)
			}
			starts[part[:at]] = part[at+1:]
		}
	}
	err := message.EachRecord(answer.Body, func(record []byte) bool {
		var m message.Message
		if err := message.Decode(record, &m); err != nil {
			p.t.Fatal(err)
		}
		if m.Topic != topic {
			p.t.Errorf("a message of %s, want %s", m.Topic, topic)
		}
		handle := property(&m, message.PropertyPopCheckPoint)
		if handle == "" {
			key := fmt.Sprint("0 ", m.QueueID)
			handle = fmt.Sprintf("%s %d %d %d 0 broker-a %d %d", starts[key], got.header.PopTime, got.header.InvisibleTime,
				got.header.ReviveQueueID, m.QueueID, m.QueueOffset)
		}
		got.messages = append(got.messages, m)
		got.handles = append(got.handles, handle)
		return true
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return got
}

// ackHeader gives a handle back as Apache's clients do.
func ackHeader(t testing.TB, topic, handle string) *protocol.AckMessageRequest {
	t.Helper()
	h, err := protocol.ParsePopHandle([]byte(handle))
	if err != nil {
		t.Fatal(err)
	}
	switch h.Retry {
	case protocol.PopRetryV1:
		topic = "%RETRY%g_" + topic
	case protocol.PopRetryV2:
		topic = "%RETRY%g+" + topic
	}
	return &protocol.AckMessageRequest{
		ConsumerGroup: []byte("g"), Topic: []byte(topic), QueueID: h.QueueID, ExtraInfo: []byte(handle), Offset: h.Offset,
	}
}

func (p *peer) ack(topic, handle string) {
	p.t.Helper()
	p.must(protocol.AckMessage, ackHeader(p.t, topic, handle), nil)
}

// sortedBodies are the bodies of messages whose order does not matter.
func sortedBodies(messages []message.Message) []string {
	list := bodies(messages)
	slices.Sort(list)
	return list
}

// popUntil pops until it has that many messages.
func (p *peer) popUntil(h *protocol.PopMessageRequest, n int) popped {
	p.t.Helper()
	var all popped
	for deadline := time.Now().Add(patience); len(all.messages) < n; {
		if time.Now().After(deadline) {
			p.t.Fatalf("%d messages within %v, want %d", len(all.messages), patience, n)
		}
		got := p.pop(h)
		if got.code != protocol.Success && got.code != protocol.PollingTimeout {
			p.t.Fatalf("code %d %s", got.code, got.remark)
		}
		if len(got.messages) == 0 {
			time.Sleep(time.Millisecond)
		}
		all.messages = append(all.messages, got.messages...)
		all.handles = append(all.handles, got.handles...)
	}
	return all
}

// TestUnacknowledgedMessagesComeAgain: of what was popped, exactly the half that is not
// acknowledged comes again, once each, and counts its deliveries.
func TestUnacknowledgedMessagesComeAgain(t *testing.T) {
	simulate(t, testUnacknowledgedMessagesComeAgain)
}

func testUnacknowledgedMessagesComeAgain(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 4)
	var want []string
	for i := range 32 {
		e.mustSend("T", int32(i%4), "", fmt.Sprintf("m%02d", i))
	}
	const invisible = ample
	began := time.Now()
	first := e.popUntil(popHeader("T", 32, invisible, time.Second), 32)
	if again := e.pop(popHeader("T", 32, invisible, 0)); again.code != protocol.PollingTimeout || len(again.messages) > 0 {
		t.Errorf("popped again at once: %d, %d messages", again.code, len(again.messages))
	}
	for i, m := range first.messages {
		if m.ReconsumeTimes != 0 {
			t.Errorf("%s has been delivered %d times before", m.Body, m.ReconsumeTimes)
		}
		if i%2 == 0 {
			e.ack("T", first.handles[i])
			e.ack("T", first.handles[i]) // twice is no error
		} else {
			want = append(want, string(m.Body))
		}
	}
	slices.Sort(want)
	second := e.popUntil(popHeader("T", 32, time.Minute, 5*time.Second), 16)
	wantElapsed(t, "redelivery", began, invisible)
	if got := sortedBodies(second.messages); !slices.Equal(got, want) {
		t.Errorf("came again: %q\nwant %q", got, want)
	}
	for i, m := range second.messages {
		if m.ReconsumeTimes != 1 {
			t.Errorf("%s has been delivered %d times before, want 1", m.Body, m.ReconsumeTimes)
		}
		e.ack("T", second.handles[i])
	}
	if rest := e.pop(popHeader("T", 32, invisible, 600*time.Millisecond)); len(rest.messages) > 0 {
		t.Errorf("%q came a third time", bodies(rest.messages))
	}
	for id := range int32(4) {
		if offset, ok := e.committed("T", "g", id, protocol.Some(false)); !ok || offset != 8 {
			t.Errorf("queue %d: committed %d, %v", id, offset, ok)
		}
	}
}

// fill sends numbered messages to queue 0.
func (e *engine) fill(topic string, from, to int, props string) {
	e.t.Helper()
	for i := from; i < to; i++ {
		e.mustSend(topic, 0, props, fmt.Sprintf("m%02d", i))
	}
}

// numbered are the bodies that fill gives messages.
func numbered(from, to int) (list []string) {
	for i := from; i < to; i++ {
		list = append(list, fmt.Sprintf("m%02d", i))
	}
	return list
}

func wantBodies(t *testing.T, what string, got []message.Message, want []string) {
	t.Helper()
	if list := sortedBodies(got); !slices.Equal(list, want) {
		t.Errorf("%s: %q, want %q", what, list, want)
	}
}

// TestPoppedMessagesSurviveACrash: whenever the process dies, what was popped and not
// acknowledged comes again, and what was acknowledged before the last save does not.
func TestPoppedMessagesSurviveACrash(t *testing.T) { simulate(t, testPoppedMessagesSurviveACrash) }

func testPoppedMessagesSurviveACrash(t *testing.T) {
	const invisible = ample
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 20, "")
	first := e.pop(popHeader("T", 10, invisible, 0))
	for _, handle := range first.handles[:5] {
		e.ack("T", handle)
	}
	if err := errors.Join(e.broker.pops.Save(), e.broker.offsets.Save()); err != nil {
		t.Fatal(err)
	}
	saved := e.crashCopy(t)
	// These are not saved any more: they come again, all of them.
	second := e.pop(popHeader("T", 10, time.Minute, 0))
	for _, handle := range append(first.handles[5:], second.handles...) {
		e.ack("T", handle)
	}
	if len(first.messages) != 10 || len(second.messages) != 10 {
		t.Fatalf("popped %d and %d messages", len(first.messages), len(second.messages))
	}
	after := start(t, saved, nil)
	at := after.pop(popHeader("T", 32, time.Minute, 0))
	again := after.popUntil(popHeader("T", 32, time.Minute, time.Second), 15-len(at.messages))
	wantBodies(t, "after the crash", append(at.messages, again.messages...), numbered(5, 20))
	if rest := after.pop(popHeader("T", 32, time.Minute, 800*time.Millisecond)); len(rest.messages) > 0 {
		t.Errorf("%q came twice", bodies(rest.messages))
	}
}

// TestOffsetsAreNeverAheadOfWhatWasPopped: also when only the offsets are saved, as when a
// topic is deleted, the messages that they pass are known.
func TestOffsetsAreNeverAheadOfWhatWasPopped(t *testing.T) {
	simulate(t, testOffsetsAreNeverAheadOfWhatWasPopped)
}

func testOffsetsAreNeverAheadOfWhatWasPopped(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 10, "")
	e.pop(popHeader("T", 10, 100*time.Millisecond, 0))
	if err := e.broker.offsets.RemoveTopic("other"); err != nil {
		t.Fatal(err)
	}
	after := start(t, e.crashCopy(t), nil)
	wantBodies(t, "after the crash", after.popUntil(popHeader("T", 32, time.Minute, time.Second), 10).messages, numbered(0, 10))
}

// TestGroupThatBeginsAtTheEnd: where a group began is known after a crash, however early
// that comes, so that what it popped comes again.
func TestGroupThatBeginsAtTheEnd(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testGroupThatBeginsAtTheEnd)
}

func testGroupThatBeginsAtTheEnd(t *testing.T) {
	e := start(t, t.TempDir(), limited)
	e.createTopic("T", 1)
	_, last := rollOff(e, "T") // else it would begin at the first message
	h := popHeader("T", 32, 100*time.Millisecond, 0)
	h.InitMode = protocol.PopFromLast
	if got := e.pop(h); len(got.messages) != 1 || got.messages[0].QueueOffset != last-1 {
		t.Fatalf("code %d, %d messages", got.code, len(got.messages))
	}
	e.mustSend("T", 0, "", "next")
	after := start(t, e.crashCopy(t), limited)
	h.InvisibleTime = time.Minute.Milliseconds()
	if got := after.popUntil(h, 2).messages; len(got) != 2 {
		t.Errorf("after the crash %d messages", len(got))
	}
}

// TestPoppedMessagesSurviveAStop: a proper stop takes nothing back.
func TestPoppedMessagesSurviveAStop(t *testing.T) { simulate(t, testPoppedMessagesSurviveAStop) }

func testPoppedMessagesSurviveAStop(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 10, "")
	got := e.pop(popHeader("T", 10, ample, 0))
	for _, handle := range got.handles[:9] {
		e.ack("T", handle)
	}
	e.stop()
	again := start(t, dir, nil)
	wantBodies(t, "after the start", again.popUntil(popHeader("T", 32, time.Minute, time.Second), 1).messages, numbered(9, 10))
}

// TestDeadLettersOfPops: a message that is never acknowledged is delivered once more than
// the group's retries, and is a dead letter then.
func TestDeadLettersOfPops(t *testing.T) { simulate(t, testDeadLettersOfPops) }

func testDeadLettersOfPops(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	group := protocol.NewSubscriptionGroupConfig("g")
	group.RetryMaxTimes = 2
	if err := e.broker.groups.Update(group); err != nil {
		t.Fatal(err)
	}
	e.mustSend("T", 0, "TAGS\x01a\x02KEYS\x01k\x02", "poison")
	for deliveries := range int32(3) {
		got := e.popUntil(popHeader("T", 8, 50*time.Millisecond, time.Second), 1)
		if m := got.messages[0]; m.ReconsumeTimes != deliveries || property(&m, "TAGS") != "a" || property(&m, "1ST_POP_TIME") == "" && deliveries > 0 {
			t.Errorf("delivery %d: %d times before, %q", deliveries, m.ReconsumeTimes, m.Properties)
		}
	}
	e.awaitMax("%DLQ%g", 0, 1)
	letters := e.pullAll("%DLQ%g", 0, 0)
	if len(letters) != 1 || string(letters[0].Body) != "poison" || property(&letters[0], "RETRY_TOPIC") != "T" || letters[0].ReconsumeTimes != 3 {
		t.Errorf("dead letters: %+v", letters)
	}
	if rest := e.pop(popHeader("T", 8, time.Minute, 200*time.Millisecond)); len(rest.messages) > 0 {
		t.Errorf("delivered once more: %q", bodies(rest.messages))
	}
}

func (p *peer) changeTime(topic, handle string, invisible time.Duration) (*protocol.Command, protocol.ChangeInvisibleTimeResponse) {
	p.t.Helper()
	answer := p.call(protocol.ChangeMessageInvisibleTime, &protocol.ChangeInvisibleTimeRequest{
		Ack: *ackHeader(p.t, topic, handle), InvisibleTime: invisible.Milliseconds(),
	}, nil)
	var h protocol.ChangeInvisibleTimeResponse
	p.decode(answer, &h)
	return answer, h
}

// changed is the handle that a client makes of one and the answer to its change.
func changed(handle string, h protocol.ChangeInvisibleTimeResponse) string {
	old, _ := protocol.ParsePopHandle([]byte(handle))
	old.Start, old.PopTime, old.InvisibleTime, old.ReviveQueueID = old.Offset, h.PopTime, h.InvisibleTime, h.ReviveQueueID
	return string(old.AppendTo(nil))
}

// TestChangeInvisibleTime: a message comes when its consumer says, whether that is sooner
// or later, and only the newest handle counts.
func TestChangeInvisibleTime(t *testing.T) { simulate(t, testChangeInvisibleTime) }

func testChangeInvisibleTime(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 3, "")
	got := e.pop(popHeader("T", 3, ample, 0))
	answer, kept := e.changeTime("T", got.handles[0], time.Minute)
	e.want(answer, protocol.Success)
	answer, _ = e.changeTime("T", got.handles[1], 0)
	e.want(answer, protocol.Success)
	answer, _ = e.changeTime("T", got.handles[0], time.Minute) // an extended handle stays valid
	e.want(answer, protocol.Success)
	eventually(t, "2 messages in flight", func() bool { return e.broker.pops.InFlight("T", "g", 0) == 2 })
	soon := e.popUntil(popHeader("T", 1, time.Minute, 100*time.Millisecond), 1)
	wantBodies(t, "at once", soon.messages, numbered(1, 2))
	late := e.popUntil(popHeader("T", 1, time.Minute, time.Second), 1)
	wantBodies(t, "in time", late.messages, numbered(2, 3))
	e.ack("T", changed(got.handles[0], kept))
	// A message that has come again leaves its check point only after its copy is durable.
	eventually(t, "none is in flight", func() bool { return e.broker.pops.InFlight("T", "g", 0) == 0 })
}

// TestBatchAck acknowledges single messages of a delivery by their bits.
func TestBatchAck(t *testing.T) { simulate(t, testBatchAck) }

func testBatchAck(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 20, "")
	got := e.pop(popHeader("T", 20, ample, 0))
	body, err := protocol.Marshal(protocol.BatchAckRequest{BrokerName: "broker-a", Acks: []protocol.BatchAck{{
		ConsumerGroup: "g", Topic: "T", Retry: "0", StartOffset: 0, PopTime: got.header.PopTime, Bits: []byte{0xFF, 0xFB, 0xFF, 0xFF, 0xFF, 0xFF},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	e.must(protocol.BatchAckMessage, nil, body)
	again := e.popUntil(popHeader("T", 32, time.Minute, time.Second), 1)
	wantBodies(t, "came again", again.messages, numbered(10, 11))
	e.want(e.call(protocol.BatchAckMessage, nil, []byte("{}")), protocol.NoMessage)
	e.want(e.call(protocol.BatchAckMessage, nil, []byte(`{"acks":[{"c":"g","t":"T","r":"7","b":"AQ=="}]}`)), protocol.InvalidParameter)
}

func TestMoreOffsetsEndBeforeOneThatIsIllegal(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("T", 1)
		e.fill("T", 0, 4, "")
		time.Sleep(time.Second) // a pop in the millisecond of the start may be one from before it
		got := e.pop(popHeader("T", 4, ample, 0))
		for offsets, want := range map[string]string{"1 2 ": "aa", "1 4 3 ": "a", "-1 3 ": "", "x 3 ": ""} {
			req := protocol.NewRequest(protocol.AckMessage, ackHeader(t, "T", got.handles[0]), nil)
			req.AddField(popext.Strict, "true")
			req.AddField(popext.MoreOffsets, offsets)
			resp, err := e.client.Call(t.Context(), e.addr, req)
			if err != nil || resp.Err() != nil || string(resp.Body) != want {
				t.Errorf("offsets %q: %+v, %v; want the results %q", offsets, resp, err, want)
			}
		}
		wantBodies(t, "came again", e.popUntil(popHeader("T", 32, time.Minute, time.Second), 1).messages, numbered(3, 4))
	})
}

// splitInfo takes one of the texts of a pop's answer apart.
func splitInfo(info string) (parts [][]string) {
	for part := range strings.SplitSeq(info, ";") {
		if words := strings.Fields(part); len(words) == 3 {
			parts = append(parts, words)
		}
	}
	return parts
}

func atoi(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

func textBatch(t *testing.T, texts []string) []byte {
	t.Helper()
	entries := make([]message.Message, len(texts))
	for i, text := range texts {
		entries[i].Body = []byte(text)
	}
	return batchBody(t, entries...)
}

// TestPowerCutsUnderPop: whenever the power goes, each message that nobody acknowledged
// comes again.
func TestPowerCutsUnderPop(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testPowerCutsUnderPop)
}

func testPowerCutsUnderPop(t *testing.T) {
	dir := t.TempDir()
	disk, onDisk := faultyDisk(t, dir)
	e := start(t, dir, onDisk)
	e.createTopic("T", 3)
	group := protocol.NewSubscriptionGroupConfig("g")
	group.RetryMaxTimes = -1 // no dead letters
	if err := e.broker.groups.Update(group); err != nil {
		t.Fatal(err)
	}
	const all = 300
	for i := range all {
		e.mustSend("T", int32(i%3), "", fmt.Sprint(i))
	}
	var acked sync.Map // bodies, noted before they are acknowledged
	ctx, stop := context.WithCancel(t.Context())
	var consuming sync.WaitGroup
	for seed := range uint64(2) {
		consumer, rng := e.join(t), rand.New(rand.NewPCG(seed, 2))
		consuming.Go(func() {
			for ctx.Err() == nil {
				got := consumer.pop(popHeader("T", 5, 100*time.Millisecond, 100*time.Millisecond))
				for i, m := range got.messages {
					if rng.IntN(4) == 0 {
						acked.Store(string(m.Body), true)
						consumer.ack("T", got.handles[i])
					}
				}
			}
		})
	}
	defer consuming.Wait()
	defer stop()
	rng := rand.New(rand.NewPCG(1, 3))
	for cut := range 6 {
		time.Sleep(time.Duration(rng.IntN(4)) * 50 * time.Millisecond) // when pops and redeliveries are due, too
		if err := errors.Join(e.broker.pops.Save(), e.broker.offsets.Save()); err != nil {
			t.Fatal(err)
		}
		left := filepath.Join(t.TempDir(), "left")
		if err := disk.Crash(rand.New(rand.NewPCG(uint64(cut), 1)), left); err != nil {
			t.Fatal(err)
		}
		missing := map[string]bool{}
		for i := range all {
			if _, ok := acked.Load(fmt.Sprint(i)); !ok {
				missing[fmt.Sprint(i)] = true
			}
		}
		after := start(t, left, nil)
		for deadline := time.Now().Add(patience); len(missing) > 0; {
			got := after.pop(popHeader("T", 32, time.Minute, 200*time.Millisecond))
			for _, m := range got.messages {
				delete(missing, string(m.Body))
			}
			if time.Now().After(deadline) {
				for _, topic := range []string{"T", "%RETRY%g+T"} {
					for id := range int32(3) {
						q := after.spool.Queue(topic, id)
						at, ok := after.broker.offsets.Query(topic, "g", id)
						t.Logf("%s/%d: %d to %d, committed %d %v, in flight %d", topic, id, q.Min(), q.Max(), at, ok, after.broker.pops.InFlight(topic, "g", id))
					}
				}
				t.Fatalf("cut %d: %d messages are lost, such as %v", cut, len(missing), missing)
			}
		}
		after.stop()
	}
}
