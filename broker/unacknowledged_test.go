package broker

import (
	"testing"
	"time"
)

func TestOrderedDeliveriesAreUnacknowledged(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e := start(t, t.TempDir(), nil)
		e.createTopic("T", 1)
		e.fill("T", 0, 5, "")
		want := func(unacknowledged, lag int64) {
			t.Helper()
			store := e.broker.Queries()
			if n, l := store.UnacknowledgedByGroup()["g"], store.QueueLag("g", "T", 0).Messages; n != unacknowledged || l != lag {
				t.Errorf("%d unacknowledged and a lag of %d, want %d and %d", n, l, unacknowledged, lag)
			}
		}
		got := e.pop(orderedHeader("T", 3, time.Minute, 0, ""))
		want(3, 5)
		e.ack("T", got.handles[1])
		want(2, 5)
		e.ack("T", got.handles[0])
		want(1, 3)
		if err := e.broker.offsets.Reset("T", "g", 0, 0); err != nil {
			t.Fatal(err)
		}
		want(0, 5)
	})
}
