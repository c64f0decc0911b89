package broker

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// memory is what the process holds, without garbage.
func memory() int {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapInuse + m.StackInuse)
}

// pulls writes a pull of every queue of a topic, and waits until all have been read.
func (w *wire) pulls(topic string, queues int, hold time.Duration) {
	w.t.Helper()
	var frames []byte
	for q := range queues {
		h := pullHeader(topic, int32(q), 0, "*", hold)
		req := protocol.NewRequest(protocol.PullMessage, h, nil)
		req.Opaque = int32(q + 1)
		frames = req.AppendTo(frames)
	}
	last := protocol.NewRequest(protocol.GetMaxOffset, &protocol.GetMaxOffsetRequest{Topic: topic}, nil)
	w.write(last.AppendTo(frames))
	for {
		if w.read().Opaque == 0 {
			return
		}
	}
}

// TestHeldPullsAreCheap: ten thousand consumers that wait cost little memory, and each
// gets its message at once.
func TestHeldPullsAreCheap(t *testing.T) {
	fixture.Slow(t)
	simulate(t, testHeldPullsAreCheap)
}

func testHeldPullsAreCheap(t *testing.T) {
	const conns, queues = 100, 100
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.Flush = spool.FlushAsync })
	wires := make([]*wire, conns)
	for i := range wires {
		topic := fmt.Sprint("t", i)
		e.createTopic(topic, queues)
		wires[i] = e.dial(t)
		wires[i].pulls(topic, queues, 0)
	}
	before := memory()
	for i, w := range wires {
		w.pulls(fmt.Sprint("t", i), queues, time.Hour)
	}
	cost := memory() - before
	t.Logf("%d held pulls take %d bytes, %d each", conns*queues, cost, cost/(conns*queues))
	if cost > 25<<20 {
		t.Errorf("%d held pulls take %d bytes", conns*queues, cost)
	}
	for i, w := range wires {
		sent := time.Now()
		e.mustSend(fmt.Sprint("t", i), int32(i), "", "x")
		if got := w.read(); got.Opaque != int32(i+1) || got.Code != 0 {
			t.Fatalf("answer to pull %d with code %d, want one to %d", got.Opaque, got.Code, i+1)
		}
		wantElapsed(t, "delivery to a long-polling pull", sent, 0)
	}
}

// TestHeldPullsAreBounded: beyond the limit a pull is told why it cannot wait, and the
// places of a consumer that has gone are free for others.
func TestHeldPullsAreBounded(t *testing.T) { simulate(t, testHeldPullsAreBounded) }

func testHeldPullsAreBounded(t *testing.T) {
	e := start(t, t.TempDir(), func(o *Options, _ *spool.Options) { o.maxHeldPulls = 10 })
	e.createTopic("t", 10)
	first, second := e.dial(t), e.dial(t)
	first.pulls("t", 10, time.Hour)
	refused := e.call(protocol.PullMessage, pullHeader("t", 0, 0, "*", time.Hour), nil)
	e.want(refused, protocol.SystemBusy)
	if want := "[REJECTREQUEST]system busy, start flow control for a while: 10 pulls wait for messages"; !strings.HasPrefix(refused.Remark, want) {
		t.Errorf("remark %q", refused.Remark)
	}
	first.Close()
	eventually(t, "the places are free", func() bool {
		return e.pull(pullHeader("t", 0, 0, "*", time.Millisecond)).code == protocol.PullNotFound
	})
	second.pulls("t", 10, time.Hour)
	for q := range int32(10) {
		e.mustSend("t", q, "", "x")
		if got := second.read(); got.Opaque != q+1 || got.Code != 0 {
			t.Errorf("answer to %d with code %d", got.Opaque, got.Code)
		}
	}
}

// TestManyConsumersOfOneQueue: all that wait for the same message get it, each once, and
// those whose time is over while it comes get one answer, too.
func TestManyConsumersOfOneQueue(t *testing.T) { simulate(t, testManyConsumersOfOneQueue) }

func testManyConsumersOfOneQueue(t *testing.T) {
	const conns, each = 20, 50
	e := start(t, t.TempDir(), func(_ *Options, so *spool.Options) { so.Flush = spool.FlushAsync })
	e.createTopic("t", 1)
	wires := make([]*wire, conns)
	for i := range wires {
		wires[i] = e.dial(t)
		var frames []byte
		for k := range int32(each) {
			hold := time.Hour
			if k%2 == 1 {
				hold = time.Duration(k) * time.Millisecond / 5
			}
			req := protocol.NewRequest(protocol.PullMessage, pullHeader("t", 0, 0, "*", hold), nil)
			req.Opaque = k
			frames = req.AppendTo(frames)
		}
		wires[i].write(frames)
	}
	time.Sleep(5 * time.Millisecond) // some pulls have expired, and others expire now
	e.mustSend("t", 0, "", "x")
	for _, w := range wires {
		seen := map[int32]bool{}
		for range each {
			got := w.read()
			if seen[got.Opaque] || got.Code != 0 && (got.Opaque%2 == 0 || got.ResponseCode() != protocol.PullNotFound) {
				t.Fatalf("pull %d: code %d, seen %v", got.Opaque, got.Code, seen[got.Opaque])
			}
			seen[got.Opaque] = true
		}
	}
}

func TestAVeryLongPollIsCheckedAgainBeforeItGetsMessages(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("t", 1)
		e.ask(requestWith(protocol.Heartbeat, protocol.FieldKeepAlive, "site-7", nil))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		held, header := make(chan *protocol.Command, 1), pullHeader("t", 0, 0, "*", time.Hour)
		e.client.CallAsync(ctx, e.addr, protocol.NewRequest(protocol.PullMessage, header, nil), func(resp *protocol.Command, _ error) { held <- resp })
		for range 2 {
			time.Sleep(4 * time.Minute)
			e.offset(protocol.GetMaxOffset, "t", 0)
		}
		e.mustSend("t", 0, "", "x")
		if got := e.decodePull(e.await(held)); got.code != protocol.PullRetryImmediately || got.header.NextBeginOffset != 0 || len(got.messages) > 0 {
			t.Errorf("code %d, next %d, %d messages", got.code, got.header.NextBeginOffset, len(got.messages))
		}
		if got := e.pull(header); len(got.messages) != 1 {
			t.Errorf("the next pull has code %d", got.code)
		}
	})
}
