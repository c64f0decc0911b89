package link

import (
	"sync"
	"time"
)

const (
	// allowanceGrowth multiplies a sender's time after each request that got no response, up to maxAllowance timeouts.
	allowanceGrowth = 3
	maxAllowance    = 30
	// slowPeriod is how long a slow response outweighs faster ones.
	slowPeriod = 10 * time.Minute
)

// An Allowance is the time that a server gets to respond to a request that it has received in full. It serves
// servers that would store each repeat. A missing response gives its own sender more time until that gets a response,
// and the others only until any does, because the link may have lost it. A slow response gives all senders more time.
//
// It is safe for concurrent use, and its lock is a leaf.
type Allowance[Sender comparable] struct {
	timeout time.Duration

	mu      sync.Mutex
	raised  map[Sender]time.Duration
	shared  time.Duration // the highest of those since the last response
	slowest time.Duration // of the recent responses
	slowAt  time.Time
}

// NewAllowance returns an Allowance that begins at timeout.
func NewAllowance[Sender comparable](timeout time.Duration) *Allowance[Sender] {
	return &Allowance[Sender]{timeout: timeout, raised: map[Sender]time.Duration{}}
}

// For returns the time for a sender's next request; see Meter.Allow.
func (a *Allowance[Sender]) For(sender Sender) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return min(max(a.timeout, a.raised[sender], a.shared, 2*a.slowest), maxAllowance*a.timeout)
}

// Exceeded records that a sender has got no response in the time that it was allowed.
func (a *Allowance[Sender]) Exceeded(sender Sender, allowed time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.raised[sender] = allowanceGrowth * allowed
	a.shared = max(a.shared, a.raised[sender])
}

// Answered records how long a sender has waited for a response.
func (a *Allowance[Sender]) Answered(sender Sender, waited time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.raised, sender)
	a.shared = 0
	if waited >= a.slowest*3/4 {
		a.slowest, a.slowAt = max(a.slowest, waited), time.Now()
	} else if time.Since(a.slowAt) >= slowPeriod {
		a.slowest, a.slowAt = waited, time.Now()
	}
}
