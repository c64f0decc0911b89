package streams

import (
	"context"
	"slices"
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool"
)

// acks are the acknowledged offsets of one queue. Guarded by Table.mu.
type acks struct {
	confirmed spans     // acknowledged by any upstream
	arrivals  []arrival // not yet compared with the gaps
	settled   signal
	awaited   bool // Confirm has used this value, so it must not be released
}

// An arrival lists the offsets that one upstream has acknowledged.
type arrival struct {
	upstream string
	offsets  spans
}

func (a *account) acksLocked() *acks {
	if a.acks == nil {
		a.acks = new(acks)
	}
	return a.acks
}

// notify wakes the sends that wait for an acknowledgement. k may be nil.
func (k *acks) notify() {
	if k != nil {
		k.settled.raise()
	}
}

// Acknowledged tells that the upstream with a cursor's name has the messages of q at [from, to).
// It is called before the cursor passes them, and not for what was parked or filtered.
func (t *Table) Acknowledged(upstream string, q *spool.Queue, from, to int64) {
	t.heard.Store(true)
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.accounts[q]
	if a == nil || from >= to || to > q.Clamp(to) { // or of a topic that was deleted
		return
	}
	k := a.acksLocked()
	i := slices.IndexFunc(k.arrivals, func(other arrival) bool { return other.upstream == upstream })
	if i < 0 {
		i, k.arrivals = len(k.arrivals), append(k.arrivals, arrival{upstream: upstream})
	}
	k.arrivals[i].offsets = k.arrivals[i].offsets.with(span{from, to})
	if a.stream.Policy().Ack == protocol.LevelUpstream || k.settled.c != nil {
		k.confirmed = k.confirmed.with(span{from, to})
		k.notify()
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
	k := a.acksLocked()
	k.awaited = true
	for again := true; k.confirmed.within(from, to) < to-from; {
		if !again || a.closed || !a.read || a.head >= to {
			a.stream.unconfirmed += to - from
			return false
		}
		settled := k.settled.next()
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
		k := a.acks
		if k == nil || len(k.arrivals) == 0 {
			continue
		}
		floor := now.floor(a.queue).Offset
		for i, from := range k.arrivals {
			if from.offsets[0].from < floor {
				now.findArrivals(a.queue, from.upstream, from.offsets, arrived)
			}
			k.arrivals[i].offsets = from.offsets.since(max(floor, a.head))
		}
		k.arrivals = slices.DeleteFunc(k.arrivals, func(from arrival) bool { return len(from.offsets) == 0 })
		if len(k.arrivals) == 0 && len(k.confirmed) == 0 && !k.awaited {
			a.acks = nil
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
