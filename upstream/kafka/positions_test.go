package kafka

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/internal/testing/kafkatest"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// runAndCrash runs a driver during work. Only what its ledger has saved remains.
func (r *rig) runAndCrash(notes *forwardtest.NoteStore, url string, work func(*Driver)) {
	r.t.Helper()
	d, err := New(Options{URL: url, Network: r.network})
	if err != nil {
		r.t.Fatal(err)
	}
	d.UseLedger(notes.Open("edge"))
	ctx, stop := context.WithCancel(r.t.Context())
	stopped := make(chan error, 1)
	go func() { stopped <- d.Run(ctx) }()
	work(d)
	stop()
	if err := <-stopped; err != nil {
		r.t.Fatal(err)
	}
}

// sendAndSave sends ms with a driver of their own, and saves their positions as a forwarder does.
func (r *rig) sendAndSave(notes *forwardtest.NoteStore, ms []message.Message) {
	r.t.Helper()
	r.runAndCrash(notes, r.URL(), func(d *Driver) {
		deliver(r.t, d, ms)
		d.Ledger().SavePositions()
	})
}

func keyed(ms []message.Message) []message.Message {
	for i := range ms {
		ms[i].SetProperty(message.PropertyKeys, fmt.Sprint("key", i))
	}
	return ms
}

func requireLoss(t *testing.T, d *Driver, from, to int64) {
	t.Helper()
	if n, _ := d.Ledger().Note(orders); n.LostFrom != from || n.LostTo < to || to == 0 && n.LostTo > 0 {
		t.Fatalf("lost [%d, %d), want [%d, %d)", n.LostFrom, n.LostTo, from, to)
	}
}

func TestLossWhileTheSidecarIsDownIsRepaired(t *testing.T) {
	for _, transactions := range []bool{true, false} {
		for _, partitions := range []int32{0, 1, 4} { // of the topic that is created again; 0 restores it
			t.Run(fmt.Sprint(transactions, partitions), func(t *testing.T) {
				fixture.Bubble(t, func(t *testing.T) {
					r, ms, notes := newRig(t), forwardtest.Spooled(0, 20), new(forwardtest.NoteStore)
					if !transactions {
						r.fail(kmsg.FindCoordinator, "", kerr.TransactionalIDAuthorizationFailed)
					}
					r.sendAndSave(notes, ms[:10])
					restore, from := r.BackUp("orders"), int64(10)
					r.sendAndSave(notes, ms[10:])
					if restore(); partitions > 0 {
						r.CreateTopic("orders", partitions, false)
						from = 0
					}
					r.runAndCrash(notes, r.URL(), func(d *Driver) {
						time.Sleep(time.Minute)
						requireLoss(t, d, from, 20)
					})
					r.runAndCrash(notes, r.URL(), func(d *Driver) {
						requireLoss(t, d, from, 20)
						d.Ledger().Resend(orders, from)
						deliver(t, d, ms[from:])
						d.Ledger().SavePositions()
					})
					d := r.start(notes, "")
					time.Sleep(time.Hour)
					requireLoss(t, d, 0, 0)
					r.requireBodies("orders", ms)
				})
			})
		}
	}
}

func TestAnotherQueueDoesNotHideALoss(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, notes := newRig(t), new(forwardtest.NoteStore)
		r.fail(kmsg.FindCoordinator, "", kerr.TransactionalIDAuthorizationFailed)
		r.sendAndSave(notes, keyed(forwardtest.Spooled(0, 10)))
		r.CreateTopic("orders", 4, false)
		d := r.start(notes, "")
		if _, err := forwardtest.Send(t.Context(), d, forwardtest.Orders(1, keyed(forwardtest.Spooled(0, 100)))); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		requireLoss(t, d, 0, 10)
	})
}

func TestUnacknowledgedRecordsDoNotHideALoss(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms, notes := newRig(t), forwardtest.Spooled(0, 30), new(forwardtest.NoteStore)
		r.fail(kmsg.FindCoordinator, "", kerr.TransactionalIDAuthorizationFailed)
		d, restore := r.start(notes, ""), r.BackUp("orders")
		deliver(t, d, ms[:10])
		restore()
		synctest.Wait()
		r.fail(kmsg.Produce, "", kerr.NotEnoughReplicasAfterAppend)
		if accepted := sendAfterRestart(t, d, ms[10:]); accepted > 0 {
			t.Fatalf("%d messages have overtaken the lost ones", accepted)
		}
		time.Sleep(time.Minute)
		requireLoss(t, d, 0, 10)
	})
}

func TestLossOfARetryIsRepaired(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), forwardtest.Spooled(0, 30)
		r.fail(kmsg.FindCoordinator, "", kerr.TransactionalIDAuthorizationFailed)
		d := r.start(new(forwardtest.NoteStore), "")
		deliver(t, d, ms[:10])
		r.fail(kmsg.Produce, "", kerr.NotEnoughReplicas)
		if accepted, _ := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms[10:20])); accepted > 0 {
			t.Fatalf("accepted %d", accepted)
		}
		r.SetHook(nil)
		restore := r.BackUp("orders")
		deliver(t, d, ms[10:])
		restore()
		time.Sleep(time.Minute)
		requireLoss(t, d, 10, 30)
	})
}

func TestLossInOnePartitionHasTheOthersChecked(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		r, ms := newRig(t), keyed(forwardtest.Spooled(0, 30))
		d := r.start(new(forwardtest.NoteStore), "")
		next := 20
		for partitionOfKey(fmt.Append(nil, "key", next), 4) == partitionOfKey([]byte("key0"), 4) {
			next++
		}
		for i := range next {
			forwardtest.SendAll(t, d, ms[i:i+1])
		}
		time.Sleep(2 * flushTime)
		r.CreateTopic("orders", 4, false)
		if accepted, _ := forwardtest.Send(t.Context(), d, forwardtest.Orders(0, ms[next:next+1])); accepted > 0 {
			t.Fatal("a message has overtaken the lost ones")
		}
		time.Sleep(time.Minute)
		requireLoss(t, d, 0, int64(next))
	})
}

func TestLossFromBeforeAReplayIsRepaired(t *testing.T) {
	for _, replayedTo := range []int{10, 20} {
		fixture.Bubble(t, func(t *testing.T) {
			r, ms := newRig(t), forwardtest.Spooled(0, 20)
			d := r.start(new(forwardtest.NoteStore), "")
			forwardtest.SendAll(t, d, ms)
			d.Ledger().Replay(orders, 10)
			deliver(t, d, ms[10:replayedTo])
			r.CreateTopic("orders", 4, false)
			time.Sleep(2 * inspectionInterval)
			requireLoss(t, d, 0, int64(replayedTo))
			d.Ledger().Resend(orders, 0)
			deliver(t, d, ms)
			r.requireBodies("orders", ms)
		})
	}
}

func TestPositionsHoldOnlyInTheirCluster(t *testing.T) {
	for id, lostTo := range map[string]int64{"cluster": 10, "another": 0} {
		fixture.Bubble(t, func(t *testing.T) {
			r, notes := newRig(t), new(forwardtest.NoteStore)
			r.fail(kmsg.FindCoordinator, "", kerr.TransactionalIDAuthorizationFailed) // no cursor shows the loss
			r.sendAndSave(notes, forwardtest.Spooled(0, 10))
			moved := kafkatest.Start(t, r.network, kafkatest.Options{ID: id, Topics: []string{"orders"}})
			r.runAndCrash(notes, moved.URL(), func(d *Driver) {
				time.Sleep(time.Minute)
				requireLoss(t, d, 0, lostTo)
			})
		})
	}
}

func TestSavedPositionsAreBounded(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		const savedPartitions = 64
		r, ms := newRig(t), keyed(forwardtest.Spooled(0, 4000))
		r.CreateTopic("orders", 2*savedPartitions, false)
		d := r.start(new(forwardtest.NoteStore), "")
		for i := 0; i < len(ms); i += 200 {
			forwardtest.SendAll(t, d, ms[i:i+200])
		}
		n, _ := d.Ledger().Note(orders)
		if positions := strings.Fields(n.Offsets)[1:]; len(positions) != savedPartitions || len(n.Offsets) > 4<<10 {
			t.Errorf("%d positions in %d bytes", len(positions), len(n.Offsets))
		}
		if p := forward.DecodePosition(n.Offsets); p.Destination != 0 {
			t.Errorf("another driver reads them as %+v", p)
		}
	})
}
