package consumequeue

import (
	"testing"
	"time"

	testfixture "github.com/sluicemq/sluice/internal/testing/fixture"
)

func TestCursorsAreSavedSoonerAfterManyMoves(t *testing.T) {
	const interval = time.Second
	for name, c := range map[string]struct {
		first, later int64 // offsets, at once and after half an interval
		urgent       bool
		want         time.Duration
	}{
		"few":        {1, 2, false, SlowSaveFactor * interval},
		"many":       {fewMoves, fewMoves, false, interval},
		"many later": {1, fewMoves, false, interval},
		"store full": {1, 2, true, interval},
	} {
		testfixture.Bubble(t, func(t *testing.T) {
			f := open(t, t.TempDir(), true)
			f.o.CursorInterval = interval
			cursor := f.Cursors().Get("reader", f.Queue("t", 0), 0)
			cursor.Advance(c.first)
			go f.Cursors().RunSave(t.Context(), func() bool { return c.urgent })
			time.Sleep(interval / 2)
			cursor.Advance(c.later)
			time.Sleep(c.want - interval/2 - time.Millisecond)
			before := cursor.Durable()
			time.Sleep(2 * time.Millisecond)
			if after := cursor.Durable(); before != 0 || after != c.later {
				t.Errorf("%s: offset %d is saved just before %v, and %d just after", name, before, c.want, after)
			}
		})
	}
}
