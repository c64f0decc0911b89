package streams

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// Acknowledged tells that the upstream with a cursor's name has the messages of q at [from, to).
// It is called before the cursor passes them, and not for what was parked or filtered.
func (t *Table) Acknowledged(upstream string, q *spool.Queue, from, to int64) {
	t.heard.Store(true)
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.accounts[q]
	if a == nil || from >= to || to > q.Max() { // or of a topic that was deleted
		return
	}
	if a.arrivals == nil {
		a.arrivals = map[string]spans{}
	}
	a.arrivals[upstream] = a.arrivals[upstream].with(span{from, to})
	if a.stream.Policy().Ack == protocol.LevelUpstream || a.settled.c != nil {
		a.confirmed = a.confirmed.with(span{from, to})
		a.settled.raise()
	}
}

// Confirm implements broker.Gate. It does not wait for messages that nobody will forward any more.
func (t *Table) Confirm(ctx context.Context, q *spool.Queue, from, to int64, deadline time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.accounts[q]
	if a == nil {
		return false
	}
	for again := true; a.confirmed.within(from, to) < to-from; {
		if !again || a.closed || !a.read || a.head >= to {
			a.stream.unconfirmed += to - from
			return false
		}
		settled := a.settled.next()
		t.mu.Unlock()
		again = t.await(ctx, settled, time.Until(deadline))
		t.mu.Lock()
	}
	return true
}

// creditArrivals notes in the gaps what was given up and arrived all the same. Called with work held.
func (t *Table) creditArrivals() {
	now := t.ledger.read()
	arrived := map[int]int64{} // by index of the gap
	t.mu.Lock()
	for _, a := range t.list {
		if len(a.arrivals) == 0 {
			continue
		}
		floor := now.floor(a.queue).Offset
		for upstream, list := range a.arrivals {
			if len(list) > 0 && list[0].from < floor {
				now.findArrivals(a.queue, upstream, list, arrived)
			}
			if a.arrivals[upstream] = list.since(max(floor, a.head)); len(a.arrivals[upstream]) == 0 {
				delete(a.arrivals, upstream)
			}
		}
		if len(a.arrivals) == 0 {
			a.arrivals = nil // an empty map takes more memory than the rest of the account
		}
	}
	t.mu.Unlock()
	if len(arrived) > 0 {
		t.ledger.note(func(b *book) {
			for i, n := range arrived {
				b.credit(&b.Gaps[i], n)
			}
		})
	}
}

// findArrivals counts offsets in the part of each gap that is sure to have been given up whole.
func (b *book) findArrivals(q *spool.Queue, upstream string, list spans, into map[int]int64) {
	for i := range b.Gaps {
		g := &b.Gaps[i]
		if g.Upstream == upstream && g.Topic == q.Topic() && g.Queue == q.ID() && !g.Former {
			if n := list.within(g.To-g.solid, g.To); n > 0 {
				into[i] += n
			}
		}
	}
}
