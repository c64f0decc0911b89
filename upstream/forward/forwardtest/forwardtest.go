// Package forwardtest has the fixtures that the tests of drivers share.
package forwardtest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"testing"

	"github.com/sluicemq/sluice/protocol/message"
	"github.com/sluicemq/sluice/upstream/forward"
)

// Run keeps s running until the test ends.
func Run(t testing.TB, s forward.Sender) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
}

// Spooled returns messages as a local broker stores them: numbered bodies, with
// unique keys and what the broker adds.
func Spooled(from, to int) []message.Message {
	var ms []message.Message
	for i := from; i < to; i++ {
		m := message.Message{
			Topic: "orders", Body: fmt.Appendf(nil, "%05d", i), BornTimestamp: 1700000000000 + int64(i),
			QueueOffset: int64(i), StoreHost: netip.MustParseAddrPort("127.0.0.1:9800"), PhysicalOffset: int64(i) * 100,
		}
		for _, p := range [][2]string{
			{message.PropertyUniqueKey, fmt.Sprintf("KEY%05d", i)}, {message.PropertyMessageRegion, "DefaultRegion"},
			{message.PropertyTraceOn, "true"}, {message.PropertyCluster, "edge"},
		} {
			m.SetProperty(p[0], p[1])
		}
		ms = append(ms, m)
	}
	return ms
}

// Bodies returns the bodies of ms.
func Bodies(ms []message.Message) (list []string) {
	for i := range ms {
		list = append(list, string(ms[i].Body))
	}
	return list
}

// Firsts removes duplicates, as a reader does that remembers unique keys.
func Firsts(list []string) (kept []string) {
	seen := make(map[string]bool)
	for _, s := range list {
		if !seen[s] {
			kept = append(kept, s)
		}
		seen[s] = true
	}
	return kept
}

// Send delivers a batch while no other of its source is in flight. It returns the fields of a Result, and
// starts again by itself after forward.ErrRestart.
func Send(ctx context.Context, s forward.Sender, b forward.Batch) (accepted int, err error) {
	const maxRestarts = 3 // without progress
	b.Continues = false
	for restarts := 0; len(b.Messages) > 0; restarts++ {
		r := s.Start(ctx, b).Wait()
		accepted += r.Accepted
		b.Messages = b.Messages[r.Accepted:]
		if r.Accepted > 0 || errors.Is(r.Err, forward.ErrNextTrial) {
			restarts = 0
		}
		if !errors.Is(r.Err, forward.ErrRestart) {
			return accepted, r.Err
		}
		if restarts == maxRestarts {
			return accepted, errors.Join(forward.ErrUnavailable, r.Err)
		}
	}
	return accepted, nil
}

// SendAll requires that ms are accepted as queue 0 of the topic "orders".
func SendAll(t *testing.T, s forward.Sender, ms []message.Message) {
	t.Helper()
	if n, err := Send(t.Context(), s, Orders(0, ms)); n != len(ms) || err != nil {
		t.Fatalf("accepted %d of %d: %v", n, len(ms), err)
	}
}

// Orders returns a batch of the topic "orders".
func Orders(queue int, ms []message.Message) forward.Batch {
	return forward.Batch{Source: forward.Source{Topic: "orders", Queue: queue}, Messages: ms}
}

// A NoteStore is a forward.Keeper in memory, without a spool. The zero value is empty.
type NoteStore struct {
	mu    sync.Mutex
	notes map[forward.Source]forward.Note
}

// Fingerprint finds no message.
func (k *NoteStore) Fingerprint(forward.Source, int64) (int64, error) { return 0, forward.ErrGone }

// KeepRanges keeps nothing.
func (k *NoteStore) KeepRanges([]forward.Range) {}

// KeepNotes keeps notes for Open.
func (k *NoteStore) KeepNotes(notes []forward.Note) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.notes == nil {
		k.notes = map[forward.Source]forward.Note{}
	}
	for _, n := range notes {
		k.notes[n.Source] = n
	}
}

// Open returns a ledger with the saved notes, as after a crash. Its losses stay in its notes.
func (k *NoteStore) Open(edge string) *forward.Ledger {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := forward.NewLedger(forward.LedgerOptions{Edge: edge, Epoch: "epoch", Keeper: k, Notes: slices.Collect(maps.Values(k.notes))})
	l.OnLoss(func(forward.Source) {})
	return l
}
