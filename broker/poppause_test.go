package broker

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/protocol"
)

// TestPopsDuringAStop (fault F72): whatever is popped while a broker stops, the group goes on where
// it was, and gets what nobody acknowledged.
func TestPopsDuringAStop(t *testing.T) { simulate(t, testPopsDuringAStop) }

func testPopsDuringAStop(t *testing.T) {
	dir := t.TempDir()
	e := start(t, dir, nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 40, "")
	for _, handle := range e.popUntil(popHeader("T", 10, time.Minute, 0), 10).handles {
		e.ack("T", handle)
	}
	var asking sync.WaitGroup
	var answers atomic.Int32
	popping := make(chan struct{})
	for range 4 {
		consumer := e.join(t)
		asking.Go(func() {
			for {
				h := popHeader("T", 1, 100*time.Millisecond, 0)
				answer, err := consumer.client.Call(t.Context(), e.addr, protocol.NewRequest(protocol.PopMessage, h, nil))
				if err != nil || answer.ResponseCode() == protocol.GoAway {
					return
				}
				if answers.Add(1) == 5 {
					close(popping)
				}
			}
		})
	}
	receive(t, popping, "fifth response")
	e.stop()
	asking.Wait()
	e = start(t, dir, nil)
	if offset, ok := e.committed("T", "g", 0, protocol.Some(false)); !ok || offset < 10 {
		t.Errorf("the group goes on at %d, %v", offset, ok)
	}
	got := map[string]bool{}
	for deadline := time.Now().Add(patience); len(got) < 30 && time.Now().Before(deadline); {
		for _, m := range e.pop(popHeader("T", 32, time.Minute, time.Second)).messages {
			got[string(m.Body)] = true
		}
	}
	for _, body := range numbered(0, 40) {
		if got[body] != (body >= "m10") {
			t.Errorf("%s came: %v", body, got[body])
		}
	}
}

// TestBlockedQueueCostsNothing (fault F76): pops that wait for messages before the next ones to be
// acknowledged do not look again and again.
func TestBlockedQueueCostsNothing(t *testing.T) { simulate(t, testBlockedQueueCostsNothing) }

func testBlockedQueueCostsNothing(t *testing.T) {
	e := start(t, t.TempDir(), nil)
	e.createTopic("T", 1)
	e.fill("T", 0, 5, "")
	synctest.Wait() // a queue that still grows wakes the first waiter, which then goes to the end of the line
	first := e.pop(orderedHeader("T", 1, time.Minute, 0, ""))
	const waiters = 50
	waiting := make([]<-chan *protocol.Command, waiters)
	for i := range waiting {
		waiting[i] = e.later(protocol.PopMessage, orderedHeader("T", 1, time.Minute, patience, ""), nil)
		eventually(t, "it waits", func() bool { return e.pollingNum("T") == int32(i+1) })
	}
	// Each look at the queue starts a goroutine. The runtime may start a few of its own.
	const span = 10 * time.Second
	runtime.GC() // starts the collector's workers now
	before := goroutinesCreated()
	time.Sleep(span)
	if started := goroutinesCreated() - before; started >= waiters {
		t.Errorf("%d waiting pops started %d goroutines in %v", waiters, started, span)
	}
	e.ack("T", first.handles[0])
	next := e.decodePop("T", e.await(waiting[0]))
	wantBodies(t, "next", next.messages, numbered(1, 2))
	eventually(t, "all but one wait still", func() bool { return e.pollingNum("T") == waiters-1 })
}

// goroutinesCreated returns the number of goroutines that the process has started.
func goroutinesCreated() uint64 {
	sample := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
