package transaction

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

// TestStoreFullOfHalfMessages: a log that has nothing but open half messages refuses others,
// and takes messages again once those were decided.
func TestStoreFullOfHalfMessages(t *testing.T) {
	fixture.Slow(t)
	fixture.Bubble(t, testStoreFullOfHalfMessages)
}

func testStoreFullOfHalfMessages(t *testing.T) {
	b := start(t, t.TempDir(), func(so *spool.Options, _ *Options) { so.SegmentBytes, so.MaxBytes = 4<<20, 16<<20 })
	var halves []half
	body := make([]byte, 4000)
	add := func() error {
		m := message.Message{Topic: "t", QueueID: 2, Body: body, BornTimestamp: time.Now().UnixMilli(), SysFlag: message.TransactionPrepared}
		key := fmt.Sprint(len(halves))
		for _, p := range [][2]string{{message.PropertyTransactionPrepared, "true"}, {message.PropertyProducerGroup, "p"}, {message.PropertyUniqueKey, key}} {
			m.SetProperty(p[0], p[1])
		}
		if err := (Halves{}).SetAside(&m); err != nil {
			return err
		}
		var batch spool.Batch
		_, err := batch.Add(b.halves, &m)
		if err = errors.Join(err, b.spool.Append(&batch)); err == nil {
			err = b.spool.WaitDurable(t.Context(), batch.End())
		}
		if err == nil {
			synctest.Wait()
			halves = append(halves, half{batch.Result(0), key})
		}
		return err
	}
	for range 30 {
		for add() == nil {
		}
		b.rounds(1)
		if err := b.spool.Retain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.spool.Writable(); err == nil {
		t.Errorf("the log is not full with %d half messages", len(halves))
	}
	_, before, _ := b.spool.Extent()
	b.rounds(100)
	_, after, _ := b.spool.Extent()
	t.Logf("%d half messages, %d bytes written in 100 rounds, %+v", len(halves), after-before, b.Stats())
	retain := func() {
		b.rounds(1)
		if err := b.spool.Retain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	tries := 0
	for _, odd := range []int{0, 1} { // each file has open ones until the end
		for i := odd; i < len(halves); i += 2 {
			for b.ask(request(halves[i], committed))[0] != protocol.Success {
				retain()
				if tries++; tries > 500 {
					t.Fatalf("message %d cannot be committed, %+v", i, b.Stats())
				}
			}
		}
	}
	t.Logf("%d times refused", tries)
	for range 10 {
		retain()
	}
	if err := b.spool.Writable(); err != nil || b.Stats().Lost > 0 {
		t.Errorf("%v, %+v", err, b.Stats())
	}
}
