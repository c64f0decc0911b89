package broker

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

func light(o *Options, _ *spool.Options) { o.LightQueues = true }

func also(names string) string {
	return message.PropertyInnerMultiDispatch + "\x01" + names + "\x02"
}

// pullLight reads a light queue from an offset as its own group.
func (p *peer) pullLight(name string, offset int64, hold time.Duration) *protocol.PullMessageRequest {
	h := pullHeader(name, 0, offset, "*", hold)
	h.ConsumerGroup = []byte(name)
	return h
}

// TestMessageInLightQueues: a message is stored once and read from its queue and from all
// light ones that it names, each with offsets of its own, also by who waits, and after a
// crash.
func TestMessageInLightQueues(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testMessageInLightQueues)
}

func testMessageInLightQueues(t *testing.T) {
	e := start(t, t.TempDir(), light)
	e.createTopic("t", 2)
	waiting := e.join(t)
	held := waiting.later(protocol.PullMessage, e.pullLight("%LMQ%b", 0, time.Hour), nil)
	waiting.offset(protocol.GetMaxOffset, "t", 0)
	e.mustSend("t", 1, also("%LMQ%a"), "one")
	e.mustSend("t", 0, "", "other")
	sent := e.mustSend("t", 1, also("%LMQ%a,%LMQ%b"), "two")
	if sent.QueueOffset != 1 {
		t.Errorf("in its own queue the message is at %d", sent.QueueOffset)
	}
	if got := waiting.decodePull(waiting.await(held)); fmt.Sprint(bodies(got.messages)) != "[two]" || got.header.NextBeginOffset != 1 {
		t.Errorf("held: code %d, %q, next %d", got.code, bodies(got.messages), got.header.NextBeginOffset)
	}
	check := func(e *engine) {
		t.Helper()
		e.wantMax("%LMQ%a", 0, 2)
		e.wantMax("t", 1, 2)
		for name, want := range map[string]string{"%LMQ%a": "[one two]", "%LMQ%b": "[two]", "%LMQ%c": "[]"} {
			if got := e.pull(e.pullLight(name, 0, 0)); fmt.Sprint(bodies(got.messages)) != want {
				t.Errorf("%s: code %d, %q, want %s", name, got.code, bodies(got.messages), want)
			}
		}
		got := e.pull(e.pullLight("%LMQ%a", 1, 0))
		if len(got.messages) != 1 || property(&got.messages[0], message.PropertyInnerMultiQueueOffset) != "0000000000000000001,0000000000000000000" || got.messages[0].Topic != "t" {
			t.Errorf("%+v", got.messages)
		}
		if got := bodies(e.pullAll("t", 1, 0)); fmt.Sprint(got) != "[one two]" {
			t.Errorf("the topic's queue has %q", got)
		}
	}
	check(e)
	crashed := e.crashCopy(t)
	e.stop()
	check(start(t, crashed, light))
}

// TestLightQueueOffsets: readers of light queues commit like others, their offsets are in
// Apache's file, and nobody loses offsets when light queues are switched on or off.
func TestLightQueueOffsets(t *testing.T) { simulate(t, testLightQueueOffsets) }

func testLightQueueOffsets(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("t", 1)
	e.createGroup("g")
	e.sendSome("t", 0, 5)
	e.want(e.commit("t", "g", 0, 5), protocol.Success)
	e.stop()

	e = start(t, dir, light)
	e.mustSend("t", 0, also("%LMQ%a"), "x")
	e.wantMax("%LMQ%a", 0, 1)
	e.want(e.commit("%LMQ%a", "%LMQ%a", 0, 1), protocol.Success)
	if got, ok := e.committed("t", "g", 0, protocol.Some(false)); !ok || got != 5 {
		t.Errorf("switched on: the group is at %d %v", got, ok)
	}
	e.want(e.commit("t", "g", 0, 6), protocol.Success)
	e.stop()
	text, err := os.ReadFile(filepath.Join(dir, "config", "lmqConsumerOffset.json"))
	var file struct{ LMQOffsetTable map[string]int64 }
	if err != nil || json.Unmarshal(text, &file) != nil || file.LMQOffsetTable["%LMQ%a@%LMQ%a"] != 1 {
		t.Errorf("%v: %s", err, text)
	}

	e = start(t, dir, light)
	if got, ok := e.committed("%LMQ%a", "%LMQ%a", 0, protocol.Some(false)); !ok || got != 1 {
		t.Errorf("after a restart the light queue's reader is at %d %v", got, ok)
	}
	e.stop()
	e = start(t, dir, nil)
	if got, ok := e.committed("t", "g", 0, protocol.Some(false)); !ok || got != 6 {
		t.Errorf("switched off: the group is at %d %v", got, ok)
	}
}

// TestLightQueueNames (fault F59): what a message says of light queues reaches neither the
// file system nor the queue of others, whether they are there or not.
func TestLightQueueNames(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testLightQueueNames)
}

func testLightQueueNames(t *testing.T) {
	for _, on := range []bool{false, true} {
		dir := t.TempDir()
		e := start(t, dir, func(o *Options, _ *spool.Options) { o.LightQueues = on })
		e.createTopic("t", 1)
		before := tree(t, dir)
		refused := protocol.Success
		if on {
			refused = protocol.MessageIllegal
		}
		for _, names := range []string{"%LMQ%../../x", "%LMQ%a/b", "t", "%LMQ%", "%LMQ%a,,%LMQ%b", "%LMQ%a\x00"} {
			if answer := e.send("t", 0, also(names), "x"); answer.ResponseCode() != refused {
				t.Errorf("on %v, %q: code %d %q", on, names, answer.Code, answer.Remark)
			}
		}
		if after := tree(t, dir); on && fmt.Sprint(before) != fmt.Sprint(after) {
			t.Errorf("files before %q, after %q", before, after)
		}
		// Offsets that a client claims do not count.
		forged := also("%LMQ%a") + message.PropertyInnerMultiQueueOffset + "\x017\x02"
		e.mustSend("t", 0, forged, "forged")
		batch := e.sendBatch("t", 0, batchBody(t, message.Message{Body: []byte("b"), Properties: []byte(forged)}))
		if on == (batch.Code == 0) {
			t.Errorf("on %v: a batch for light queues is answered %d", on, batch.Code)
		}
		restarted := e.crashCopy(t)
		e.stop()
		e = start(t, restarted, light)
		want := int64(0)
		if on {
			want = 1
		}
		if q := e.spool.Queue("%LMQ%a", 0); q.Max() != want || q.Min() != 0 {
			t.Errorf("on %v: the light queue has %d to %d, want 0 to %d", on, q.Min(), q.Max(), want)
		}
		e.stop()
	}
}

// TestLightQueuesAreBounded: names alone make light queues, so there may be so many.
func TestLightQueuesAreBounded(t *testing.T) { simulate(t, testLightQueuesAreBounded) }

func testLightQueuesAreBounded(t *testing.T) {
	e := start(t, t.TempDir(), light)
	e.createTopic("t", 1)
	e.broker.light.max = 2
	e.mustSend("t", 0, also("%LMQ%a,%LMQ%b"), "x")
	answer := e.send("t", 0, also("%LMQ%a,%LMQ%c"), "x")
	e.want(answer, protocol.SystemError)
	if want := "[LMQ_CONSUME_QUEUE_NUM_EXCEEDED]"; len(answer.Remark) < len(want) || answer.Remark[:len(want)] != want {
		t.Errorf("remark %q", answer.Remark)
	}
	if got := e.pull(e.pullLight("%LMQ%c", 0, time.Hour)); got.code != protocol.TopicNotExist {
		t.Errorf("a pull makes a queue beyond the limit: code %d", got.code)
	}
	e.mustSend("t", 0, also("%LMQ%b"), "x")
}
