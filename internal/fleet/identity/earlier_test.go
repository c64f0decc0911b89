package identity

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestEarlierStartIsACloneOnlyIfItStillRuns(t *testing.T) {
	for _, running := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			earlier, later := NewProcess("edge").NewWatch("hub"), NewProcess("edge").NewWatch("hub")
			earlier.process.SetLineage(Lineage{}.Next())
			later.process.SetLineage(earlier.Lineage().Next())
			run := func(w, other *Watch) {
				w.Run(t.Context(), func() error { return nil }, func(_ context.Context, token Token) { other.Heard(token) })
			}
			go run(later, earlier)
			if running {
				go run(earlier, later)
			}
			delayed := earlier.process.newToken(greeting)
			later.Heard(delayed)
			later.Noted(delayed)
			time.Sleep(2 * answerSpread)
			if a, b := earlier.process.cloned(), later.process.cloned(); a != running || b != running {
				t.Errorf("the earlier process runs: %t; it reports a clone: %t; the later one does: %t", running, a, b)
			}
		})
	}
}
