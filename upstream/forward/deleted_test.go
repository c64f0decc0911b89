package forward

import (
	"errors"
	"math/rand/v2"
	"testing"
)

type overflowedSpool struct{ noKeeper }

func (overflowedSpool) Fingerprint(Source, int64) (int64, error) { return 0, ErrDeleted }

// After a crash the receiver is ahead of the batch, and the spool drops both while the sender connects.
func TestBatchThatTheSpoolHasDroppedBeginsNoEpoch(t *testing.T) {
	r := &receiver{caps: Caps{Dedup: DedupCursor}, rng: rand.New(rand.NewPCG(1, 1)), cursor: Cursor{Next: 20}}
	r.Core = New(r, nil)
	r.UseLedger(NewLedger(LedgerOptions{Keeper: overflowedSpool{}}))
	result := r.Start(t.Context(), Batch{Messages: offsets(0, 10)}).Wait()
	if ranges := r.Stats().Ranges; !errors.Is(result.Err, ErrRestart) || len(r.stored) > 0 || len(ranges) > 0 {
		t.Errorf("the result is %+v, with %d duplicates and the ranges %+v", result, len(r.stored), ranges)
	}
}
