package membudget

import "context"

// A Lease is the bytes that one holder has of one share. It belongs to one goroutine at a time.
// The zero value is a lease of a budget without a limit.
type Lease struct {
	share         *share
	main, reserve int64
	huge          bool // it has the token of share.huge
}

// Lease returns an empty lease of a share.
func (b *Budget) Lease(s Share) Lease {
	if b == nil {
		return Lease{}
	}
	return Lease{share: &b.shares[s]}
}

// Size returns the bytes held.
func (l *Lease) Size() int { return int(l.main + l.reserve) }

// TryGrow adds size bytes if they are free and no earlier request waits for them.
func (l *Lease) TryGrow(size int) bool {
	s, n := l.share, int64(size)
	if s == nil {
		l.main += n
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.main.tryTake(n):
		l.main += n
	case l.main+l.reserve+n <= smallRequest && s.reserve.tryTake(n):
		l.reserve += n
	default:
		return false
	}
	return true
}

// TryResize makes the lease size bytes. It returns false, and changes nothing, if the bytes are not
// free. A scarce share is kept for leases of up to 32 KiB, so that it serves many holders.
func (l *Lease) TryResize(size int) bool {
	const smallLease = 32 << 10
	if size <= l.Size() {
		l.Shrink(size)
		return true
	}
	return (size <= smallLease || !l.Scarce()) && l.TryGrow(size-l.Size())
}

// Scarce reports whether more than two thirds of the share are in use.
func (l *Lease) Scarce() bool {
	s := l.share
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.main.used > s.main.limit/3*2
}

// Acquire releases what the lease holds and then waits in turn for size bytes. It fails only if it
// has to wait and ctx ends. The caller must hold nothing else of this share or of a later one.
func (l *Lease) Acquire(ctx context.Context, size int) error {
	l.Release()
	if s := l.share; s != nil && s.huge != nil && int64(size) > max(hugeRequest, s.main.limit) {
		select {
		case s.huge <- struct{}{}:
			l.huge = true
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	err := l.Grow(ctx, size)
	if err != nil {
		l.Release()
	}
	return err
}

// Grow adds size bytes, for a request whose length is not known in advance. It keeps what the lease
// holds while it waits, and goes before requests that hold less. If all holders wait, the largest
// exceeds the limit. A lease that will grow again must start above the size of a small request.
func (l *Lease) Grow(ctx context.Context, size int) error {
	if l.TryGrow(size) {
		return nil
	}
	s := l.share
	p, held := &s.main, &l.main
	if l.Size()+size <= smallRequest {
		p, held = &s.reserve, &l.reserve
	}
	s.mu.Lock()
	s.waits++
	w := &waiter{size: int64(size), held: *held, ticket: s.waits, granted: make(chan struct{})}
	p.enqueue(w)
	s.mu.Unlock()
	select {
	case <-w.granted:
	case <-ctx.Done():
		s.mu.Lock()
		p.cancel(w)
		s.mu.Unlock()
		return context.Cause(ctx)
	}
	*held += w.size
	return nil
}

// Shrink gives back all but size bytes.
func (l *Lease) Shrink(size int) {
	if l.huge && size <= hugeRequest {
		l.huge = false
		<-l.share.huge
	}
	excess := l.main + l.reserve - int64(size)
	if excess <= 0 {
		return
	}
	reserve := min(excess, l.reserve)
	main := excess - reserve
	l.main, l.reserve = l.main-main, l.reserve-reserve
	if s := l.share; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.main.used, s.reserve.used = s.main.used-main, s.reserve.used-reserve
		s.main.grant()
		s.reserve.grant()
	}
}

// Release gives back all bytes. The lease can be used again.
func (l *Lease) Release() {
	if l.main|l.reserve != 0 || l.huge {
		l.Shrink(0)
	}
}

// Move returns a lease with the bytes of l, and leaves l empty.
func (l *Lease) Move() Lease {
	moved := *l
	l.main, l.reserve, l.huge = 0, 0, false
	return moved
}
