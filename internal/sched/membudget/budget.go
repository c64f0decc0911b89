// Package membudget bounds the memory that requests in flight take in one process.
//
// A Budget is divided into shares, one for each stage of a request:
//
//	socket ─▶ Input ─▶ Decoding ─▶ Staging ─▶ Output ─▶ socket
//
// Two rules exclude deadlock. A goroutine waits for a share only while it holds nothing of that
// share or of a later one. A request that is larger than its share gets the share to itself.
// Lease.Grow is the exception to the first rule, and has its own way out.
// A holder that depends on a peer must run a Watchdog, so that a stalled peer cannot keep memory
// that others wait for.
package membudget

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/sluicemq/sluice/internal/net/prelogin"
)

// A Share is the part of a Budget that serves one purpose.
type Share int

// The shares, in the order in which they are acquired.
const (
	// Spare is for buffers that only make a connection faster. Nobody waits for it.
	Spare Share = iota
	// Input is for received requests.
	Input
	// Decoding is for decoded JSON bodies, until they are handled. It is apart from Staging, which
	// sends keep while they wait for a full stream.
	Decoding
	// Staging is for encoded records and their bookkeeping, until they are stored.
	Staging
	// Output is for responses, until the socket has accepted them.
	Output
	// Login takes the place of Input for a connection that has not logged in, so that it cannot delay those that have.
	Login
	shares
)

// String returns the name of the share in status reports and metrics.
func (s Share) String() string {
	return [shares]string{"spare", "input", "decoding", "staging", "output", "login"}[s]
}

// Sizes in bytes.
const (
	// Default is the budget of a process that holds 96 MB of anonymous memory.
	Default = 48 << 20
	// Allowance is what a request may take of each share without a lease, so that small requests
	// neither wait nor touch shared state.
	Allowance = 8 << 10
	// smallRequest is the largest request that may use the reserve of a share. An ordinary pull
	// response fits.
	smallRequest = 320 << 10
	// hugeRequest is the size from which only one request of a process is decoded or staged beyond its
	// share. A forwarded batch is smaller, so it never waits for a send that waits for it.
	hugeRequest = Default / 2
)

// A Budget is safe for concurrent use. A nil *Budget has no limit.
type Budget struct {
	maxRequest int64
	shares     [shares]share
	buffers    bufferCache
	logins     *prelogin.Table
	conns      int
	refusal    atomic.Pointer[Refusal]
}

// A share has two pools. Small requests that find main exhausted queue for reserve, so they never
// wait behind large ones.
type share struct {
	mu            sync.Mutex
	main, reserve pool
	huge          chan struct{} // holds a token during a huge request; nil for a share that has none
	slow          int64         // bytes that slow peers keep while others wait; see Watchdog
	waits         int64
	evictions     atomic.Int64
}

// New returns a budget of size bytes. Decoding gets a twelfth on top, because its leases are upper
// bounds that ordinary requests stay far below.
func New(size int64) *Budget {
	b := &Budget{maxRequest: max(size, Default) / 16 * 17}
	for s, parts := range [shares]struct{ main, reserve int64 }{ // of 48
		Spare: {6, 0}, Input: {14, 2}, Decoding: {2, 2}, Staging: {13, 2}, Output: {9, 2},
	} {
		b.shares[s].main.limit, b.shares[s].reserve.limit = size/48*parts.main, size/48*parts.reserve
	}
	b.setHuge(make(chan struct{}, 1))
	return b
}

// Halves returns two budgets of half the size each, whose huge requests take turns.
func Halves(size int64) (a, b *Budget) {
	a, b = New(size/2), New(size/2)
	b.setHuge(a.shares[Staging].huge)
	return a, b
}

func (b *Budget) setHuge(token chan struct{}) {
	b.shares[Decoding].huge, b.shares[Staging].huge = token, token
}

// LimitRequests lowers the limit of CheckRequest to size bytes. Call it before the budget is used. It returns b.
func (b *Budget) LimitRequests(size int64) *Budget {
	b.maxRequest = min(b.maxRequest, size)
	return b
}

// LimitLogins sets the table of connections that have not logged in, and adds their share. Call it before the budget is used.
func (b *Budget) LimitLogins(t *prelogin.Table) {
	input, login := &b.shares[Input], &b.shares[Login]
	b.logins, login.main.limit, login.reserve.limit = t, input.main.limit, input.reserve.limit
}

// Logins returns the table of LimitLogins, or nil.
func (b *Budget) Logins() *prelogin.Table {
	if b == nil {
		return nil
	}
	return b.logins
}

// WithInput returns a budget of the default size in which large requests share input bytes.
func WithInput(input int64) *Budget {
	b := New(Default)
	b.shares[Input].main.limit = input
	return b
}

// FitMessages raises the input share, if necessary, so that it holds two requests with a message of
// size bytes. Slow peers may keep only half of the share, so in a smaller one a slow link could never
// complete such a message while others wait. Call it before the budget is used. It returns b.
func (b *Budget) FitMessages(size int) *Budget {
	const envelope = 128 << 10 // header and properties
	input := &b.shares[Input].main
	input.limit = max(input.limit, 2*int64(BufferSize(size+envelope)))
	return b
}

// CheckRequest returns an error if one request must not take size bytes even when it is alone.
func (b *Budget) CheckRequest(size int) error {
	if b == nil || int64(size) <= b.maxRequest {
		return nil
	}
	return fmt.Errorf("the request needs %d bytes of memory and the limit for one request is %d; "+
		"send less at once, or raise the server's GOMEMLIMIT or cgroup memory limit", size, b.maxRequest)
}

// Usage describes one share.
type Usage struct {
	Share     string `json:"share"`
	Limit     int64  `json:"limit_bytes"`
	Used      int64  `json:"used_bytes"` // above Limit while one oversized request has the share
	Waiting   int    `json:"waiting"`    // requests that wait now
	Waits     int64  `json:"waits"`      // requests that have had to wait
	Evictions int64  `json:"evictions"`  // connections closed by a Watchdog
}

// Usage returns the state of each share in use, indexed by Share. It returns nil for a nil Budget.
func (b *Budget) Usage() []Usage {
	if b == nil {
		return nil
	}
	all := make([]Usage, shares)
	for i := range shares {
		s := &b.shares[i]
		s.mu.Lock()
		all[i] = Usage{
			Share: i.String(), Limit: s.main.limit + s.reserve.limit, Used: s.main.used + s.reserve.used,
			Waiting: len(s.main.queue) + len(s.reserve.queue), Waits: s.waits, Evictions: s.evictions.Load(),
		}
		s.mu.Unlock()
	}
	if !b.logins.Required() {
		return all[:Login]
	}
	return all
}

// Used returns the bytes that are leased now.
func (b *Budget) Used() (sum int64) {
	for _, u := range b.Usage() {
		sum += u.Used
	}
	return sum
}

// TakePeak returns an upper bound of the bytes that were leased at any moment since the last call.
// It adds up the peaks of the shares, which need not have coincided.
func (b *Budget) TakePeak() (sum int64) {
	if b == nil {
		return 0
	}
	for i := range b.shares {
		s := &b.shares[i]
		s.mu.Lock()
		sum += s.main.peak + s.reserve.peak
		s.main.peak, s.reserve.peak = s.main.used, s.reserve.used
		s.mu.Unlock()
	}
	return sum
}
