package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// holdDispatcher blocks the spool's dispatcher until release is called.
func (e *engine) holdDispatcher() (release func()) {
	held, q := make(chan struct{}), e.spool.Queue("hold", 0)
	q.Watch(q.Max(), &spool.Watch{Grown: func() { <-held }})
	e.mustSend("hold", 0, "", "x")
	synctest.Wait()
	return func() { close(held) }
}

func TestFirstMessageIsReadableOnceAcknowledged(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createGroup("g")
		for topic, sees := range map[string]func(topic string) bool{
			"end":  func(topic string) bool { return e.offset(protocol.GetMaxOffset, topic, 0) == 1 },
			"pull": func(topic string) bool { return len(e.pull(pullHeader(topic, 0, 0, "*", 0)).messages) == 1 },
			"pop":  func(topic string) bool { return len(e.pop(popHeader(topic, 1, time.Minute, 0)).messages) == 1 },
			"peek": func(topic string) bool {
				h := &protocol.PeekMessageRequest{ConsumerGroup: []byte("g"), Topic: []byte(topic), MaxMsgNums: 1}
				return len(e.decodePop(topic, e.call(protocol.PeekMessage, h, nil)).messages) == 1
			},
			"lag":     func(topic string) bool { return e.broker.Queries().QueueLag("g", topic, 0).Messages == 1 },
			"all-lag": func(topic string) bool { return e.broker.Queries().CaughtUp().QueueLag("g", topic, 0).Messages == 1 },
		} {
			e.createTopic(topic, 1)
			release := e.holdDispatcher()
			e.mustSend(topic, 0, "", "x")
			released := make(chan struct{})
			go func() {
				synctest.Wait()
				release()
				close(released)
			}()
			if !sees(topic) {
				t.Errorf("%s misses the message", topic)
			}
			<-released
		}
	})
}

func TestPullOfABacklogReportsTheAcknowledgedEnd(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("t", 1)
		e.fill("t", 0, 3, "")
		release := e.holdDispatcher()
		e.mustSend("t", 0, "", "new")
		time.AfterFunc(100*time.Millisecond, release)
		h := pullHeader("t", 0, 0, "*", 0)
		h.MaxMsgNums = 2
		got := e.pull(h)
		wantBodies(t, "pulled", got.messages, numbered(0, 2))
		if got.header.MaxOffset != 4 {
			t.Errorf("the queue ends at %d, want 4", got.header.MaxOffset)
		}
	})
}

func TestSendsAndAcknowledgementsDoNotWaitForDispatch(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("t", 1)
		e.fill("t", 0, 3, "")
		got := e.pop(popHeader("t", 2, time.Minute, 0))
		wantBodies(t, "popped", got.messages, numbered(0, 2))
		defer e.holdDispatcher()()
		began := time.Now()
		e.mustSend("t", 0, "", "new")
		e.ack("t", got.handles[0])
		if waited := time.Since(began); waited >= time.Second {
			t.Errorf("the requests took %v", waited)
		}
	})
}
