package broker

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/popext"
	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment/faultfs"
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
	fixture.Slow(t)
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

func TestHeartbeatsDoNotRenewTheDeliveryOfACrashedEndpoint(t *testing.T) {
	fixture.Slow(t)
	for _, c := range []struct{ ordered, closes bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		simulate(t, func(t *testing.T) {
			e := start(t, t.TempDir(), nil)
			e.createTopic("T", 1)
			e.fill("T", 0, 3, "")
			crashed := connect(t, e.addr)
			wantBodies(t, "the lost response", crashed.popLeased(c.ordered, "first").messages, numbered(0, 3))
			if c.closes {
				crashed.leave()
			} else {
				e.renewFor(time.Minute)
			}
			e.renewFor(50 * time.Second)
			wantBodies(t, "within the term", e.popLeased(c.ordered, "second").messages, nil)
			e.renewFor(30 * time.Second)
			wantBodies(t, "after it", e.popLeased(c.ordered, "second").messages, numbered(0, 3))
		})
	}
}

func TestLeaseOfADeliveryIsBounded(t *testing.T) {
	fixture.Slow(t)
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

func TestLeaseOfARestoredBackupEnds(t *testing.T) {
	withLeasedPop(t, func(t *testing.T, e *engine, ordered bool, _ popped) {
		e.stop()
		restored := start(t, e.dir, nil)
		restored.renewFor(4 * time.Minute)
		wantBodies(t, "before 5 min", restored.popLeased(ordered, "second").messages, nil)
		restored.renewFor(70 * time.Second)
		wantBodies(t, "after 5 min", restored.popLeased(ordered, "second").messages, numbered(0, 3))
	})
}

func TestPopsOnAFullDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		disk, onDisk := faultyDisk(t, dir)
		e := start(t, dir, onDisk)
		e.createTopic("T", 1)
		e.fill("T", 0, 3, "")
		got := e.popLeased(true, "first")
		time.Sleep(2 * time.Second)
		var freed atomic.Bool
		disk.SetHook(func(op faultfs.Op) *faultfs.Fault {
			if op.Kind == faultfs.Remove && filepath.Base(op.Name) == "ballast" {
				freed.Store(true)
			}
			if !freed.Load() && op.Kind == faultfs.Write && strings.Contains(op.Name, "config/") {
				return &faultfs.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		h := popHeader("T", 1, time.Minute, 0)
		h.ConsumerGroup = []byte("new")
		if refused := e.pop(h); !strings.Contains(refused.remark, "may be full") {
			t.Errorf("a group that cannot be stored got code %d: %s", refused.code, refused.remark)
		}
		e.ack("T", got.handles[0])
		time.Sleep(2 * time.Second)
		e.stop()
		wantBodies(t, "after a clean stop", start(t, dir, nil).popLeased(true, "first").messages, numbered(1, 3))
	})
}

func TestDeletedMessagesOfAnOrderedPopAreMissedOnlyIfUnacknowledged(t *testing.T) {
	for acknowledged, reports := range map[bool]int{true: 0, false: 1} {
		simulate(t, func(t *testing.T) {
			e := startWithTopic(t, keepAMinute)
			e.sendTags(0, "a", "a")
			h := orderedHeader("t", 32, 2*time.Minute, 0, "")
			got := e.pop(h)
			e.fillSegments()
			time.Sleep(90 * time.Second)
			e.wantMissed()
			e.pop(h) // which keeps the connection open
			if acknowledged {
				e.ack("t", got.handles[0])
				e.ack("t", got.handles[1])
			}
			time.Sleep(time.Minute)
			e.pop(h)
			if missed := e.missed(); len(missed) != reports {
				t.Errorf("acknowledged %v: the reports are %q", acknowledged, missed)
			}
		})
	}
}
