// Package throttle slows down the logins from an address whose logins keep failing.
//
// An address may fail burst times at once, and then once per interval. While it is over that rate, all its logins wait
// in one queue before they are checked. Right ones wait too: a quick response would tell a right guess from the others,
// and a guesser would not wait for those. A connection that has logged in is not affected.
//
// An address is an IPv4 address or an IPv6 /64. All of loopback and the unix sockets are one address.
package throttle

import (
	"context"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

const (
	burst    = 20
	interval = 100 * time.Millisecond
	// maxWaiting bounds the connections and workers that one address can occupy, and thus the wait.
	maxWaiting   = 64
	maxAddresses = 4096
)

// A Client is one connection. A nil *Client is not throttled.
type Client struct {
	ctx     context.Context
	network netip.Prefix
	user    atomic.Pointer[string] // of the last login, if that has succeeded
}

// NewClient returns the Client for a connection from an address. Its waits end with ctx.
func NewClient(ctx context.Context, from netip.Addr) *Client {
	from = from.Unmap()
	if from.IsLoopback() { // any local process can choose among 127.0.0.0/8
		from = netip.IPv6Loopback()
	}
	network, _ := from.Prefix(min(from.BitLen(), 64)) // the length is valid
	return &Client{ctx: ctx, network: network}
}

// A Table has the recent failures of each address. The zero value is empty, and a nil *Table throttles nothing.
// It is safe for concurrent use.
type Table struct {
	mu        sync.Mutex
	addresses map[netip.Prefix]*address
}

// An address is guarded by Table.mu.
type address struct {
	paidAt  time.Time     // each failure moves it by one interval
	waiting int           // logins in the queue, including the one that has the turn
	turn    chan struct{} // full while a login has the turn
}

// delay returns the time until the address may fail again.
func (a *address) delay() time.Duration { return time.Until(a.paidAt.Add(-(burst - 1) * interval)) }

func (a *address) addFailure() {
	if now := time.Now(); a.paidAt.Before(now) {
		a.paidAt = now
	}
	a.paidAt = a.paidAt.Add(interval)
}

// Check calls isRight, which checks the credentials of a user, when the client's address may have another try. It may
// call it again, and the last result counts. After an error, which is transient, the caller must neither use nor
// reveal a result. For the user who has last logged in on the connection, Check takes no lock and does not allocate.
func (t *Table) Check(c *Client, user string, isRight func() bool) *protocol.Error {
	if t == nil || c == nil {
		isRight()
		return nil
	}
	if last := c.user.Load(); last != nil && *last == user && isRight() {
		return nil
	}
	c.user.Store(nil)
	right, err := t.checkNew(c, isRight)
	if right {
		c.user.Store(new(user))
	}
	return err
}

func (t *Table) checkNew(c *Client, isRight func() bool) (bool, *protocol.Error) {
	// Below the rate, logins are checked in parallel. One that others have pushed over it meanwhile joins the queue.
	if t.tryRecord(c.network, true) {
		if right := isRight(); t.tryRecord(c.network, right) {
			return right, nil
		}
	}
	a := t.join(c.network)
	if a == nil {
		return false, errTooMany
	}
	defer t.update(func() { a.waiting-- })
	select {
	case a.turn <- struct{}{}:
		defer func() { <-a.turn }()
	case <-c.ctx.Done():
		return false, errTooMany
	}
	var delay time.Duration
	t.update(func() { delay = a.delay() })
	if delay > 0 && !wake.Sleep(c.ctx, delay) {
		return false, errTooMany
	}
	right := isRight()
	if !right {
		t.update(a.addFailure)
	}
	return right, nil
}

var errTooMany = protocol.Errorf(protocol.SystemBusy,
	"too many logins from this address have failed, so this one was not checked; try again in a second, and correct the client that has the wrong credentials")

func (t *Table) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
}

// tryRecord records the result of a login, or returns false if the login must join the queue of its address.
func (t *Table) tryRecord(network netip.Prefix, right bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a := t.addresses[network]; a != nil && (a.waiting > 0 || a.delay() > 0) {
		return false
	}
	if !right {
		t.addressLocked(network).addFailure()
	}
	return true
}

// join adds a login to the queue of an address, or returns nil if that is full.
func (t *Table) join(network netip.Prefix) *address {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.addressLocked(network)
	if a.waiting == maxWaiting {
		return nil
	}
	a.waiting++
	return a
}

// addressLocked returns the entry of an address. In a full table, a new one replaces an arbitrary one without a queue.
func (t *Table) addressLocked(network netip.Prefix) *address {
	if a := t.addresses[network]; a != nil {
		return a
	}
	if t.addresses == nil {
		t.addresses = map[netip.Prefix]*address{}
	}
	for other, a := range t.addresses {
		if len(t.addresses) < maxAddresses {
			break
		}
		if a.waiting == 0 {
			delete(t.addresses, other)
		}
	}
	a := &address{turn: make(chan struct{}, 1)}
	t.addresses[network] = a
	return a
}
