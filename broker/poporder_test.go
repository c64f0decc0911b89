package broker

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

func orderedHeader(topic string, max int32, invisible, hold time.Duration, attempt string) *protocol.PopMessageRequest {
	h := popHeader(topic, max, invisible, hold)
	h.Order, h.AttemptID = true, []byte(attempt)
	return h
}

// counts are the earlier deliveries of messages as a client of ordered pops reads them.
func (got *popped) counts() (list []int) {
	info := map[string]int{}
	for _, part := range splitInfo(got.header.OrderCountInfo) {
		info[part[1]] = atoi(part[2])
	}
	for _, m := range got.messages {
		if n, ok := info[fmt.Sprintf("qo%d%%%d", m.QueueID, m.QueueOffset)]; ok {
			list = append(list, n)
		} else {
			list = append(list, info[fmt.Sprint(m.QueueID)])
		}
	}
	return list
}

// TestOrderedPops: the next messages come only when those before are acknowledged, at
// once then, and the group's offset stands at the first that is not.
func TestOrderedPops(t *testing.T) { simulate(t, testOrderedPops) }

func testOrderedPops(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 5, "")
	first := e.pop(orderedHeader("T", 2, time.Minute, 0, ""))
	wantBodies(t, "first", first.messages, numbered(0, 2))
	if first.header.ReviveQueueID != protocol.PopOrdered {
		t.Errorf("revive queue %d", first.header.ReviveQueueID)
	}
	if got := e.pop(orderedHeader("T", 2, time.Minute, 0, "")); len(got.messages) > 0 {
		t.Errorf("%q while others are not acknowledged", bodies(got.messages))
	}
	waiting := e.join(t).later(protocol.PopMessage, orderedHeader("T", 2, time.Minute, patience, ""), nil)
	eventually(t, "a pop waits", func() bool { return e.pollingNum("T") == 1 })
	e.ack("T", first.handles[1])
	if offset, _ := e.committed("T", "g", 0, protocol.Some(false)); offset != 0 {
		t.Errorf("committed %d behind a gap", offset)
	}
	eventually(t, "it waits on while a message is not acknowledged", func() bool { return e.pollingNum("T") == 1 })
	e.ack("T", first.handles[0])
	next := e.decodePop("T", e.await(waiting))
	wantBodies(t, "next", next.messages, numbered(2, 4))
	if offset, _ := e.committed("T", "g", 0, protocol.Some(false)); offset != 2 {
		t.Errorf("committed %d, want 2", offset)
	}
	e.ack("T", first.handles[0]) // again, and too late
	e.ack("T", next.handles[0])
	e.ack("T", next.handles[1])
	wantBodies(t, "last", e.pop(orderedHeader("T", 2, time.Minute, 0, "")).messages, numbered(4, 5))
}

func (p *peer) pollingNum(topic string) int32 {
	p.t.Helper()
	var h protocol.PollingInfoResponse
	p.decode(p.must(protocol.PollingInfo, &protocol.PollingInfoRequest{ConsumerGroup: "g", Topic: topic, QueueID: protocol.AnyQueue}, nil), &h)
	return h.PollingNum
}

// TestOrderedPopsComeAgain: messages that are not acknowledged come again in their order,
// to who waits for them as soon as they are visible, and count their deliveries. Who
// repeats a request gets the same at once.
func TestOrderedPopsComeAgain(t *testing.T) { simulate(t, testOrderedPopsComeAgain) }

func testOrderedPopsComeAgain(t *testing.T) {
	const invisible = ample
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 3, "")
	for i, step := range []struct {
		attempt string
		counts  []int
		waits   bool
	}{
		{"", []int{0, 0, 0}, false}, {"one", []int{1, 1, 1}, true}, {"one", []int{1, 1, 1}, false},
		{"two", []int{2, 2, 2}, true}, {"two", []int{2, 2, 2}, false}, {"", []int{3, 3, 3}, true},
	} {
		began := time.Now()
		got := e.pop(orderedHeader("T", 3, invisible, patience, step.attempt))
		if took := time.Since(began); step.waits && took != invisible || !step.waits && took != 0 {
			t.Errorf("pop %d came after %v", i, took)
		}
		if list := bodies(got.messages); !slices.Equal(list, numbered(0, 3)) || !slices.Equal(got.counts(), step.counts) {
			t.Errorf("pop %d: %q, delivered %v times before, want %v", i, list, got.counts(), step.counts)
		}
	}
}

// TestChangeInvisibleTimeOfOrderedMessage: what is acknowledged around it comes again with
// it, since all that follow it come after it.
func TestChangeInvisibleTimeOfOrderedMessage(t *testing.T) {
	simulate(t, testChangeInvisibleTimeOfOrderedMessage)
}

func testChangeInvisibleTimeOfOrderedMessage(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 4, "")
	got := e.pop(orderedHeader("T", 3, time.Minute, 0, ""))
	e.ack("T", got.handles[0])
	answer, h := e.changeTime("T", got.handles[1], 200*time.Millisecond)
	e.want(answer, protocol.Success)
	if h.PopTime != got.header.PopTime || h.ReviveQueueID != protocol.PopOrdered || h.InvisibleTime < 200 {
		t.Errorf("answer %+v to a change of %+v", h, got.header)
	}
	e.ack("T", got.handles[2])
	again := e.pop(orderedHeader("T", 3, time.Minute, patience, ""))
	if list := bodies(again.messages); !slices.Equal(list, numbered(1, 4)) || !slices.Equal(again.counts(), []int{1, 1, 0}) {
		t.Errorf("then %q, delivered %v times before", list, again.counts())
	}
}

// TestOrderedPopsSurviveAStop: the group waits on for what it popped before.
func TestOrderedPopsSurviveAStop(t *testing.T) { simulate(t, testOrderedPopsSurviveAStop) }

func testOrderedPopsSurviveAStop(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 4, "")
	got := e.pop(orderedHeader("T", 2, time.Minute, 0, ""))
	e.ack("T", got.handles[0])
	e.stop()
	e = start(t, dir, nil)
	if early := e.pop(orderedHeader("T", 2, time.Minute, 0, "")); len(early.messages) > 0 {
		t.Errorf("%q though a message is not acknowledged", bodies(early.messages))
	}
	e.ack("T", got.handles[1])
	wantBodies(t, "then", e.pop(orderedHeader("T", 2, time.Minute, 0, "")).messages, numbered(2, 4))
}

// TestOrderedPopsFindWhatTheyWant (fault F76): of thousands of messages a group wants one,
// and it comes; the others are passed.
func TestOrderedPopsFindWhatTheyWant(t *testing.T) { simulate(t, testOrderedPopsFindWhatTheyWant) }

func testOrderedPopsFindWhatTheyWant(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	const others = 20_000
	batch := make([]string, 0, 1000)
	for i := range others {
		if batch = append(batch, fmt.Sprint(i)); len(batch) == cap(batch) {
			e.want(e.sendBatch("T", 0, textBatch(t, batch)), protocol.Success)
			batch = batch[:0]
		}
	}
	e.mustSend("T", 0, "TAGS\x01rare\x02", "wanted")
	for _, ordered := range []bool{true, false} {
		h := popHeader("T", 8, time.Minute, patience)
		h.Order, h.Expression, h.ExpressionType = ordered, []byte("rare || none"), []byte("TAG")
		h.ConsumerGroup = fmt.Appendf(nil, "g-%v", ordered)
		got := e.pop(h)
		if len(got.messages) != 1 || string(got.messages[0].Body) != "wanted" {
			t.Errorf("ordered %v: code %d, %q", ordered, got.code, bodies(got.messages))
		}
		if h.ExpressionType = []byte("SQL92"); !ordered {
			h.Expression = []byte("a = ")
			if got := e.pop(h); got.code == protocol.Success {
				t.Error("an expression that is none is taken")
			}
		}
	}
	if offset, _ := e.committed("T", "g-false", 0, protocol.Some(false)); offset != others+1 {
		t.Errorf("committed %d", offset)
	}
}
