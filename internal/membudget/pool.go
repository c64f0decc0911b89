package membudget

import "slices"

// A pool is a first-in, first-out semaphore of bytes. The lock of its share guards it.
type pool struct {
	limit, used int64
	queue       []*waiter
}

type waiter struct {
	size    int64
	ticket  int64 // rises with the time of arrival
	granted chan struct{}
}

// tryTake takes size bytes if they are free and nobody waits.
func (p *pool) tryTake(size int64) bool {
	if len(p.queue) > 0 || p.used+size > p.limit {
		return false
	}
	p.used += size
	return true
}

// grant serves waiters in order. One that exceeds the limit is served once the pool is empty.
func (p *pool) grant() {
	for len(p.queue) > 0 {
		w := p.queue[0]
		if p.used > 0 && p.used+w.size > p.limit {
			return
		}
		p.used += w.size
		p.queue[0], p.queue = nil, p.queue[1:]
		close(w.granted)
	}
}

// cancel withdraws w, and returns its bytes if they were granted meanwhile.
func (p *pool) cancel(w *waiter) {
	if i := slices.Index(p.queue, w); i >= 0 {
		p.queue = slices.Delete(p.queue, i, i+1)
	} else {
		p.used -= w.size
	}
	p.grant()
}

// newestFirst reorders the present waiters.
func (p *pool) newestFirst() {
	slices.SortFunc(p.queue, func(a, b *waiter) int { return int(b.ticket - a.ticket) })
	p.grant()
}
