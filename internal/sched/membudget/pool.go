package membudget

import (
	"cmp"
	"slices"
)

// A pool is a first-in, first-out semaphore of bytes. The lock of its share guards it.
type pool struct {
	limit, used int64
	peak        int64 // the most of used since Budget.TakePeak
	parked      int64 // the part of used that waiters hold
	queue       []*waiter
}

type waiter struct {
	size    int64
	ticket  int64 // rises with the time of arrival
	held    int64 // bytes of the pool that the waiter keeps meanwhile; see Lease.Grow
	granted chan struct{}
}

// tryTake takes size bytes if they are free and nobody waits.
func (p *pool) tryTake(size int64) bool {
	if len(p.queue) > 0 || p.used+size > p.limit {
		return false
	}
	p.take(size)
	return true
}

func (p *pool) take(size int64) {
	p.used += size
	p.peak = max(p.peak, p.used)
}

// enqueue adds w behind the waiters that hold as much or more. The largest holder thus stays first
// each time it grows, and no second one exceeds the limit beside it.
func (p *pool) enqueue(w *waiter) {
	i := len(p.queue)
	for i > 0 && p.queue[i-1].held < w.held {
		i--
	}
	p.queue = slices.Insert(p.queue, i, w)
	p.parked += w.held
	p.grant()
}

// grant serves waiters in order. One that exceeds the limit is served once only waiters hold bytes.
func (p *pool) grant() {
	for len(p.queue) > 0 {
		w := p.queue[0]
		if p.used > p.parked && p.used+w.size > p.limit {
			return
		}
		p.take(w.size)
		p.parked -= w.held
		p.queue[0], p.queue = nil, p.queue[1:]
		close(w.granted)
	}
}

// cancel withdraws w, and returns its bytes if they were granted meanwhile.
func (p *pool) cancel(w *waiter) {
	if i := slices.Index(p.queue, w); i >= 0 {
		p.queue = slices.Delete(p.queue, i, i+1)
		p.parked -= w.held
	} else {
		p.used -= w.size
	}
	p.grant()
}

// newestFirst reorders the present waiters. Those that hold bytes stay ahead.
func (p *pool) newestFirst() {
	slices.SortFunc(p.queue, func(a, b *waiter) int { return cmp.Or(cmp.Compare(b.held, a.held), cmp.Compare(b.ticket, a.ticket)) })
	p.grant()
}
