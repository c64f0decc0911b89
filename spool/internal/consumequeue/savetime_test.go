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

func TestLazyMovesWaitUntilSomethingNeedsASave(t *testing.T) {
	const interval, slow = time.Second, SlowSaveFactor * time.Second
	for name, c := range map[string]struct {
		lazy bool
		then func(*Cursor) // after one interval
		want time.Duration
	}{
		"without the option": {false, func(*Cursor) {}, slow},
		"alone":              {true, func(c *Cursor) { c.AdvanceLazily(2) }, lazyInterval + slow},
		"an ordinary move":   {true, func(c *Cursor) { c.Advance(2) }, interval + slow},
		"many":               {true, func(c *Cursor) { c.AdvanceLazily(fewMoves) }, 2 * interval},
		"a request":          {true, func(c *Cursor) { c.set().SaveSoon() }, interval},
	} {
		testfixture.Bubble(t, func(t *testing.T) {
			f := open(t, t.TempDir(), true)
			f.o.CursorInterval, f.o.LazyCursors = interval, c.lazy
			cursor := f.Cursors().Get("reader", f.Queue("t", 0), 0)
			go f.Cursors().RunSave(t.Context(), func() bool { return false })
			time.Sleep(time.Hour)
			cursor.AdvanceLazily(1)
			time.AfterFunc(interval, func() { c.then(cursor) })
			time.Sleep(c.want - time.Millisecond)
			before := cursor.Durable()
			time.Sleep(2 * time.Millisecond)
			if after := cursor.Durable(); before != 0 || after != cursor.Offset() {
				t.Errorf("%s: offset %d is saved just before %v, and %d just after", name, before, c.want, after)
			}
		})
	}
}
