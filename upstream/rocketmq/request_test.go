package rocketmq

import (
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/forward/forwardtest"
)

// After a refused plain send the core offers one message, also if the route now leads to a Sluice broker.
func TestIdempotentRequestHasOnlyTheOfferedMessages(t *testing.T) {
	fixture.Bubble(t, func(t *testing.T) {
		cluster, _ := oneQueue(t)
		d, b := rocketMQ(t, cluster, Options{}), forwardtest.Orders(0, forwardtest.Spooled(0, 5))
		st := d.Ledger().State(b.Source, 0)
		p := d.Open(t.Context(), &forward.Transfer{Batch: b, State: st})
		defer p.Close()
		if _, err := p.Connect(b.Messages); err != nil {
			t.Fatal(err)
		}
		st.Ticket = 1
		r, err := p.Prepare(b.Messages[:1], make([]forward.Slot, 1, len(b.Messages)))
		if err != nil {
			t.Fatal(err)
		}
		if n, err := r.Send(); n != 1 || err != nil {
			t.Errorf("sent %d messages, want 1: %v", n, err)
		}
		r.Wait()
	})
}
