package forward

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/sluicemq/sluice/internal/testing/fixture"
	"github.com/sluicemq/sluice/protocol/cargo"
	"github.com/sluicemq/sluice/protocol/message"
)

// A receiver is an upstream in memory and its whole driver. It refuses messages and loses responses at random.
type receiver struct {
	*Core
	caps   Caps
	rng    *rand.Rand
	stored []int64 // offsets
	cursor Cursor
}

func (r *receiver) Serve(context.Context) error { return nil }

func (r *receiver) Open(_ context.Context, t *Transfer) Publisher {
	return &publisher{receiver: r, t: t}
}

type publisher struct {
	*receiver
	t *Transfer
}

func (p *publisher) Connect([]message.Message) (Caps, error) {
	if st := p.t.State; p.caps.Dedup == DedupCursor && st.Ticket == 0 {
		st.adopt(&p.cursor)
		st.Ticket, st.Next = 1, p.cursor.Next
	}
	return p.caps, nil
}

func (p *publisher) Prepare(ms []message.Message, slots []Slot) (Request, error) {
	n := 1 + p.rng.IntN(len(ms))
	return &fakeRequest{p, ms[:n], slots[:n]}, nil
}

func (p *publisher) Close()                  {}
func (p *publisher) Explain(err error) error { return err }

type fakeRequest struct {
	*publisher
	ms    []message.Message
	slots []Slot
}

var errRefused = errors.New("refused")

func (r *fakeRequest) Send() (int, error) {
	st, unanswered := r.t.State, r.rng.IntN(8) == 0
	ordered := r.caps.Dedup == DedupCursor || !r.caps.Pipelined
	refusing := r.caps.Dedup == DedupCursor && st.Next != r.cursor.Next
	st.Next = r.ms[len(r.ms)-1].QueueOffset + 1
	for i := range r.slots {
		s := &r.slots[i]
		switch refusing = refusing && ordered || r.rng.IntN(40) == 0; {
		case s.Remembered:
			continue
		case refusing:
			s.Status, s.Err = Refused, errRefused
		case r.caps.Dedup == DedupID && slices.Contains(r.stored, s.Offset):
			s.Status, s.Err, s.Sequence = Duplicate, nil, uint64(slices.Index(r.stored, s.Offset)+1)
		default:
			r.stored = append(r.stored, s.Offset)
			r.cursor = Cursor{Next: s.Offset + 1, Fingerprint: cargo.Fingerprint(&r.ms[i])}
			s.Status, s.Err, s.Sequence = Stored, nil, uint64(len(r.stored))
		}
		if unanswered {
			s.Status, s.Err = Unknown, ErrUnanswered
		}
	}
	return len(r.slots), nil
}

func (r *fakeRequest) Wait() {}
func (r *fakeRequest) Settle() Response {
	return Response{Recall: Recall{Now: r.caps.Now, Window: time.Hour}}
}

// emptySpool has the fingerprint of the messages that offsets returns.
type emptySpool struct{ noKeeper }

func (emptySpool) Fingerprint(Source, int64) (int64, error) {
	return cargo.Fingerprint(new(message.Message)), nil
}

// forwardAll sends ms with up to three batches in flight.
func (r *receiver) forwardAll(t *testing.T, ms []message.Message) {
	for len(ms) > 0 {
		var pending []Pending
		for chunk := range slices.Chunk(ms[:min(len(ms), 24)], 8) {
			pending = append(pending, r.Start(t.Context(), Batch{Messages: chunk, Continues: pending != nil}))
		}
		var failure error
		for _, p := range pending {
			result := p.Wait()
			if failure != nil && (result.Accepted > 0 || !errors.Is(result.Err, ErrRestart)) {
				t.Fatalf("a batch after a failed one has the result %+v", result)
			}
			ms, failure = ms[result.Accepted:], cmp.Or(failure, result.Err)
		}
		if failure != nil && !errors.Is(failure, ErrUnavailable) {
			t.Fatalf("a transient failure is returned as %v", failure)
		}
	}
}

func TestCoreKeepsWhatEachCapabilityAllows(t *testing.T) {
	fixture.Slow(t)
	const count = 200
	for _, dedup := range []Dedup{DedupNone, DedupID, DedupCursor} {
		for seed := range uint64(100) {
			r := &receiver{caps: Caps{Dedup: dedup, Pipelined: seed%2 == 0, Now: Stamp{Time: 1, Process: 1}}, rng: rand.New(rand.NewPCG(seed, uint64(dedup)))}
			r.Core = New(r, nil)
			r.UseLedger(NewLedger(LedgerOptions{Keeper: emptySpool{}}))
			r.forwardAll(t, offsets(0, count))
			stats, seen, newest := r.Stats(), map[int64]bool{}, int64(0)
			for _, offset := range r.stored {
				reported := slices.ContainsFunc(stats.Ranges, func(r Range) bool { return r.From <= offset && offset < r.To })
				if seen[offset] && dedup != DedupNone || offset < newest && dedup == DedupCursor || (seen[offset] || offset < newest) && !reported {
					t.Fatalf("%+v, seed %d: offset %d is a duplicate or out of order; reported: %t", r.caps, seed, offset, reported)
				}
				seen[offset], newest = true, max(newest, offset)
			}
			if len(seen) != count || stats.Stored != count || r.ledger.Remembered() != 0 || dedup == DedupCursor && len(stats.Ranges) > 0 {
				t.Fatalf("%+v, seed %d: %d messages are stored and %d outcomes remembered: %+v", r.caps, seed, len(seen), r.ledger.Remembered(), stats)
			}
		}
	}
}
