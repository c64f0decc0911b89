package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/popext"
	"github.com/sluicemq/sluice/protocol"
)

// callWithField sends a request with a field of package popext.
func (p *peer) callWithField(code protocol.RequestCode, h protocol.Header, name string) *protocol.Command {
	p.t.Helper()
	req := protocol.NewRequest(code, h, nil)
	req.AddField(name, "worker")
	resp, err := p.client.Call(p.t.Context(), p.addr, req)
	if err != nil {
		p.t.Fatal(err)
	}
	return resp
}

func (p *peer) popLeased(ordered bool, attempt string) popped {
	p.t.Helper()
	h := popHeader("T", 32, time.Hour, 0)
	h.Order, h.AttemptID = ordered, []byte(attempt)
	return p.decodePop("T", p.callWithField(protocol.PopMessage, h, popext.Client))
}

// renewFor renews the lease of popLeased every 10 s.
func (p *peer) renewFor(d time.Duration) {
	p.t.Helper()
	for range d / (10 * time.Second) {
		time.Sleep(10 * time.Second)
		p.want(p.callWithField(protocol.Notification, &protocol.NotificationRequest{ConsumerGroup: []byte("g"), Topic: []byte("T")}, popext.Client), protocol.Success)
	}
}

// withLeasedPop runs a test after an ordered and an unordered pop of three messages with the attempt id "first".
func withLeasedPop(t *testing.T, test func(t *testing.T, e *engine, ordered bool, got popped)) {
	t.Helper()
	for _, ordered := range []bool{false, true} {
		t.Run(fmt.Sprint("ordered ", ordered), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				e := start(t, t.TempDir(), nil)
				e.createTopic("T", 1)
				e.fill("T", 0, 3, "")
				test(t, e, ordered, e.popLeased(ordered, "first"))
			})
		})
	}
}

func TestLeaseDoesNotHideAnAcknowledgementLostInACrash(t *testing.T) {
	withLeasedPop(t, func(t *testing.T, e *engine, ordered bool, got popped) {
		e.stop()
		after := start(t, start(t, e.dir, nil).crashCopy(t), nil) // which has lost the acknowledgement of message 0
		for _, handle := range got.handles[1:] {
			after.renewFor(50 * time.Second)
			wantBodies(t, "while the client acknowledges", after.popLeased(ordered, "second").messages, nil)
			after.want(after.callWithField(protocol.AckMessage, ackHeader(t, "T", handle), popext.Strict), protocol.Success)
		}
		after.renewFor(70 * time.Second)
		wantBodies(t, "a minute later", after.popLeased(ordered, "second").messages, numbered(0, 1))
	})
}

func TestLeaseOfADeliveryIsBounded(t *testing.T) {
	withLeasedPop(t, func(t *testing.T, e *engine, ordered bool, _ popped) {
		e.renewFor(179 * time.Minute)
		wantBodies(t, "before 3 h", e.popLeased(ordered, "second").messages, nil)
		e.renewFor(2 * time.Minute)
		wantBodies(t, "after 3 h", e.popLeased(ordered, "second").messages, numbered(0, 3))
	})
}

func TestRepeatedPopOmitsAcknowledgedMessages(t *testing.T) {
	withLeasedPop(t, func(t *testing.T, e *engine, ordered bool, got popped) {
		e.ack("T", got.handles[1])
		wantBodies(t, "the repeat", e.popLeased(ordered, "first").messages, append(numbered(0, 1), numbered(2, 3)...))
	})
}

func TestUnsentResponseIsNotReturnedAfterItsRepeat(t *testing.T) {
	withLeasedPop(t, func(t *testing.T, e *engine, ordered bool, got popped) {
		giveBack := func(handles []string) {
			for _, handle := range handles {
				e.callWithField(protocol.ChangeMessageInvisibleTime, &protocol.ChangeInvisibleTimeRequest{Ack: *ackHeader(t, "T", handle)}, popext.Unsent)
				time.Sleep(time.Second)
			}
		}
		giveBack(got.handles)
		got = e.popLeased(ordered, "second")
		wantBodies(t, "returned", got.messages, numbered(0, 3))
		wantBodies(t, "repeated", e.popLeased(ordered, "second").messages, numbered(0, 3))
		giveBack(got.handles)
		wantBodies(t, "in work", e.popLeased(ordered, "third").messages, nil)
	})
}

func TestRepeatWithAnotherFilterHidesNothing(t *testing.T) {
	withLeasedPop(t, func(t *testing.T, e *engine, ordered bool, _ popped) {
		h := popHeader("T", 32, time.Hour, 0)
		h.Order, h.AttemptID, h.Expression = ordered, []byte("first"), []byte("another-tag")
		e.pop(h)
		time.Sleep(time.Second)
		if n := e.broker.pops.InFlight("T", "g", 0); n != 0 {
			t.Errorf("%d messages that the client does not have are in flight", n)
		}
	})
}
