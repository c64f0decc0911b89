package broker

import (
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
)

// TestPoppedMessagesOutliveReadErrors: messages whose time is over while their queue cannot
// be read, as when there is no memory, come again when it can.
func TestPoppedMessagesOutliveReadErrors(t *testing.T) {
	simulate(t, testPoppedMessagesOutliveReadErrors)
}

func testPoppedMessagesOutliveReadErrors(t *testing.T) {
	dir := t.TempDir()
	disk, onDisk := faultyDisk(t, dir)
	e := start(t, dir, onDisk)
	e.createTopic("T", 1)
	e.fill("T", 0, 10, "")
	if got := e.pop(popHeader("T", 10, ample, 0)); len(got.messages) != 10 {
		t.Fatalf("popped %d messages", len(got.messages))
	}
	var failed atomic.Int32
	disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
		if op.Kind == faultfs.Read && strings.Contains(op.Name, "consumequeue/T/") {
			failed.Add(1)
			return &faultfs.Fault{Err: syscall.ENOMEM}
		}
		return nil
	})
	eventually(t, "their queue is read", func() bool { return failed.Load() > 0 })
	disk.SetHook(nil)
	wantBodies(t, "again", e.popUntil(popHeader("T", 32, time.Minute, time.Second), 10).messages, numbered(0, 10))
}

// TestPeekOfLargeMessages: what does not fit into an answer is in no other one either.
func TestPeekOfLargeMessages(t *testing.T) { simulate(t, testPeekOfLargeMessages) }

func testPeekOfLargeMessages(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	for topic, size := range map[string]int{"large": 200 << 10, "small": 10} {
		e.createTopic(topic, 2)
		for id := range int32(2) {
			e.want(e.call(protocol.SendMessageV2, sendHeader(topic, id, ""), filled(size, "x")), protocol.Success)
		}
	}
	for range 10 {
		for topic, want := range map[string]int{"large": 1, "small": 2} {
			answer := e.must(protocol.PeekMessage, &protocol.PeekMessageRequest{ConsumerGroup: []byte("g"), Topic: []byte(topic), QueueID: -1, MaxMsgNums: 8}, nil)
			if got := e.decodePop(topic, answer); len(got.messages) != want {
				t.Fatalf("peeked %d messages of %s, want %d", len(got.messages), topic, want)
			}
		}
	}
}

// TestPopsWaitForNewQueues: who waits to pop a topic hears of messages in queues that it got
// meanwhile.
func TestPopsWaitForNewQueues(t *testing.T) { simulate(t, testPopsWaitForNewQueues) }

func testPopsWaitForNewQueues(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	waiting := e.later(protocol.PopMessage, popHeader("T", 8, time.Minute, patience), nil)
	eventually(t, "it waits", func() bool { return e.pollingNum("T") == 1 })
	e.createTopic("T", 4)
	began := time.Now()
	e.mustSend("T", 3, "", "x")
	if got := e.decodePop("T", e.await(waiting)); len(got.messages) != 1 || time.Since(began) > 0 {
		t.Errorf("code %d, %d messages after %v", got.code, len(got.messages), time.Since(began))
	}
}

// TestPopsOfDeletedTopicEnd: all who wait are told at once, not only the first.
func TestPopsOfDeletedTopicEnd(t *testing.T) { simulate(t, testPopsOfDeletedTopicEnd) }

func testPopsOfDeletedTopicEnd(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	var waiting [3]<-chan *protocol.Command
	for i := range waiting {
		waiting[i] = e.later(protocol.PopMessage, popHeader("T", 8, time.Minute, patience), nil)
	}
	eventually(t, "they wait", func() bool { return e.pollingNum("T") == 3 })
	began := time.Now()
	e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "T"}, nil)
	for _, answer := range waiting {
		e.want(e.await(answer), protocol.TopicNotExist)
	}
	if took := time.Since(began); took > 0 {
		t.Errorf("told after %v", took)
	}
}

// TestWaitingPopsAreBounded: beyond the limit a pop is not to wait, and the places of a client
// that has gone are free for others.
func TestWaitingPopsAreBounded(t *testing.T) { simulate(t, testWaitingPopsAreBounded) }

func testWaitingPopsAreBounded(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.maxHeldPulls = 10 })
	e.createTopic("T", 1)
	gone := e.join(t)
	for range 10 {
		gone.later(protocol.PopMessage, popHeader("T", 8, time.Minute, time.Minute), nil)
	}
	eventually(t, "they wait", func() bool { return e.pollingNum("T") == 10 })
	if got := e.pop(popHeader("T", 8, time.Minute, time.Minute)); got.code != protocol.PollingFull {
		t.Errorf("one more: code %d", got.code)
	}
	gone.leave()
	eventually(t, "there is room", func() bool {
		return e.pop(popHeader("T", 8, time.Minute, 60*time.Millisecond)).code == protocol.PollingTimeout
	})
}

// TestNotificationsOfWhatIsLeft: who waits to be told of messages is told of those that others
// leave, too.
func TestNotificationsOfWhatIsLeft(t *testing.T) { simulate(t, testNotificationsOfWhatIsLeft) }

func testNotificationsOfWhatIsLeft(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.pop(popHeader("T", 1, time.Minute, 0))
	var waiting [2]<-chan *protocol.Command
	for i := range waiting {
		waiting[i] = e.later(protocol.Notification, noticeHeader("T", patience), nil)
		eventually(t, "it waits", func() bool { return e.broker.pops.Waiting() == i+1 })
	}
	e.want(e.sendBatch("T", 0, textBatch(t, numbered(0, 10))), protocol.Success)
	e.await(waiting[0])
	e.pop(popHeader("T", 1, time.Minute, 0))
	began := time.Now()
	if e.await(waiting[1]); time.Since(began) > 0 {
		t.Errorf("told after %v", time.Since(began))
	}
}

// popsUnread sends pops of one message each on a connection whose client takes no answers.
func (e *engine) popsUnread(t *testing.T, count int) {
	t.Helper()
	var requests []byte
	for i := range count {
		req := protocol.NewRequest(protocol.PopMessage, popHeader("T", 1, time.Minute, time.Minute), nil)
		req.Opaque = int32(i)
		requests = req.AppendTo(requests)
	}
	e.dial(t).write(requests)
	eventually(t, "they wait", func() bool { return e.pollingNum("T") == int32(count) })
}

// TestPopBehindOneThatIsStuck: who waits behind a client that takes no answers gets what
// that has left.
func TestPopBehindOneThatIsStuck(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testPopBehindOneThatIsStuck)
}

func testPopBehindOneThatIsStuck(t *testing.T) {
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.SegmentBytes, so.Flush = 16<<20, spool.FlushAsync })
	e.createTopic("T", 1)
	const large = 100 // 20 MB, more than buffers hold
	e.popsUnread(t, large+1)
	for i := range large {
		e.mustSend("T", 0, "", string(filled(200<<10, "x")))
		eventually(t, "it is popped", func() bool { return e.broker.pops.InFlight("T", "g", 0) == i+1 })
	}
	waiting := e.later(protocol.PopMessage, popHeader("T", 8, time.Minute, patience), nil)
	eventually(t, "two wait", func() bool { return e.pollingNum("T") == 2 })
	e.want(e.sendBatch("T", 0, textBatch(t, []string{"one", "two"})), protocol.Success)
	began := time.Now()
	if got := e.decodePop("T", e.await(waiting)); len(got.messages) != 1 || time.Since(began) > 0 {
		t.Errorf("code %d, %d messages after %v", got.code, len(got.messages), time.Since(began))
	}
}

// TestPopsBesideManyThatAreStuck: a client that waits with thousands of pops and takes no
// answers leaves the others their turn.
func TestPopsBesideManyThatAreStuck(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testPopsBesideManyThatAreStuck)
}

func testPopsBesideManyThatAreStuck(t *testing.T) {
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.SegmentBytes, so.Flush = 16<<20, spool.FlushAsync })
	e.createTopic("T", 1)
	e.createTopic("other", 1)
	e.popsUnread(t, remoting.DefaultMaxWaiting+200)
	for range 100 {
		e.mustSend("T", 0, "", string(filled(200<<10, "x")))
	}
	for range remoting.DefaultMaxWaiting/1000 + 1 {
		e.want(e.sendBatch("T", 0, textBatch(t, make([]string, 1000))), protocol.Success)
	}
	eventually(t, "all that may look do", func() bool { return e.broker.pops.InFlight("T", "g", 0) > 1000 })
	waiting := e.later(protocol.PopMessage, popHeader("other", 8, time.Minute, patience), nil)
	eventually(t, "it waits", func() bool { return e.pollingNum("other") == 1 })
	e.mustSend("other", 0, "", "x")
	if got := e.decodePop("other", e.await(waiting)); len(got.messages) != 1 {
		t.Errorf("code %d, %d messages", got.code, len(got.messages))
	}
}

// TestTopicDeletedUnderPops: pops that are under way leave no offset behind, which would
// pass the first messages of a new topic with the name.
func TestTopicDeletedUnderPops(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testTopicDeletedUnderPops)
}

func testTopicDeletedUnderPops(t *testing.T) {
	const queues = 64
	e := start(t, t.TempDir(), nil)
	for range 10 {
		e.createTopic("T", queues)
		for id := range int32(queues) {
			e.mustSend("T", id, "", "x")
		}
		var poppers sync.WaitGroup
		for range 4 {
			poppers.Go(func() {
				for e.call(protocol.PopMessage, popHeader("T", 1, time.Minute, 0), nil).ResponseCode() != protocol.TopicNotExist {
				}
			})
		}
		e.must(protocol.DeleteTopicInBroker, &protocol.TopicRequest{Topic: "T"}, nil)
		poppers.Wait()
		if left := e.broker.offsets.Queues("T", "g"); len(left) > 0 {
			t.Fatalf("the group has offsets of a topic that was deleted: %v", left)
		}
	}
}
