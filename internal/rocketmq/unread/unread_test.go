package unread

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/spool"
)

func TestLargest(t *testing.T) {
	for name, c := range map[string]struct {
		bytes map[string]int64
		want  []string
	}{
		"nothing unread": {map[string]int64{"a": 0}, nil},
		"one large":      {map[string]int64{"a": 600, "b": 60, "c": 1}, []string{"a"}},
		"two large":      {map[string]int64{"a": 400, "b": 260, "c": 1}, []string{"a", "b"}},
		"all alike":      {map[string]int64{"a": 100, "b": 99, "c": 98, "d": 97, "e": 96, "f": 60}, []string{"a", "b", "c", "d", "e", "f"}},
	} {
		if got := slices.Sorted(maps.Keys(largest(c.bytes))); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// However many topics edges send to, they leave room for direct producers.
func TestEdgesCannotFillTheStore(t *testing.T) {
	fixture.Slow(t)
	const capacity = 30_000
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // seeded
		rates, bytes := map[string]int64{}, map[string]int64{}
		for i := range 1 + rng.IntN(40) {
			rates[fmt.Sprint(i)] = 1 << rng.IntN(7)
		}
		var total int64
		for range 1500 {
			var waiting map[string]bool
			if total >= waitingBytes(capacity, false) {
				waiting = largest(bytes)
			}
			for topic, rate := range rates {
				if !waiting[topic] {
					bytes[topic] += rate
					total += rate
				}
			}
		}
		if total > capacity/8*7 {
			t.Errorf("seed %d: edges have filled %d of %d bytes", seed, total, capacity)
		}
	}
}

// A dispatcher that lags hides messages from the measurement. An edge that sends all it may still leaves room for others.
func TestUndispatchedMessagesCannotFillTheStore(t *testing.T) {
	const capacity = 8 << 20
	for measured := int64(0); measured < waitingBytes(capacity, false); measured += 1 << 10 {
		stored := measured + undispatchedBytes(capacity, measured) + capacity/MeasuresPerStore
		if stored > capacity/8*7 {
			t.Fatalf("with %d bytes measured, an edge can fill %d of %d, want that an eighth stays free", measured, stored, capacity)
		}
	}
}

func TestMeterAgreesWithARecount(t *testing.T) {
	fixture.Slow(t)
	store, err := spool.Open(spool.Options{Dir: t.TempDir(), SegmentBytes: 1 << 20, MaxMessageBytes: 1 << 10, Flush: spool.FlushAsync})
	fixture.Must(t, err)
	stopped := make(chan error)
	go func() { stopped <- store.Run(t.Context()) }()
	t.Cleanup(func() { fixture.Must(t, <-stopped) })

	rng := rand.New(rand.NewPCG(1, 0)) //nolint:gosec // seeded
	q, m := store.Queue("t", 0), meter{spool: store}
	for round := range 30 {
		if round == 15 {
			fixture.Must(t, store.DeleteTopic("t"))
		}
		var batch spool.Batch
		for range 700 {
			_, err := batch.Add(q, &message.Message{Topic: "t", Body: make([]byte, 1+rng.IntN(200))})
			fixture.Must(t, err)
		}
		fixture.Must(t, store.Append(&batch))
		fixture.Must(t, store.AwaitDispatch(t.Context()))
		m.next()
		for range 3 {
			from, to := rng.Int64N(q.Max()), q.Max()
			want, _, err := store.Measure(q, from, to)
			if got := m.bytes(q, from, to); got != want || err != nil {
				t.Fatalf("round %d: [%d, %d) has %d bytes, want %d: %v", round, from, to, got, want, err)
			}
		}
	}
}
