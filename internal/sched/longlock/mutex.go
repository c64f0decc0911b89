// Package longlock has a mutex for critical sections that wait for the network or a timer.
package longlock

import (
	"context"
	"sync"
)

// A Mutex is like sync.Mutex, but its waiters block on a channel. In a testing/synctest bubble, time then
// advances while they wait. The zero value is unlocked, and an uncontended Mutex allocates nothing.
type Mutex struct {
	mu      sync.Mutex
	locked  bool
	waiters *waiter // the last of a circular list; its next is the first
}

type waiter struct {
	granted chan struct{}
	gone    bool // it has stopped waiting
	next    *waiter
}

// Lock blocks until the mutex is free. Waiters get it in order.
func (m *Mutex) Lock() { _ = m.LockContext(context.Background()) }

// LockContext is like Lock, but returns the cause of ctx, without the mutex, if that ends while it waits.
func (m *Mutex) LockContext(ctx context.Context) error {
	m.mu.Lock()
	if !m.locked {
		m.locked = true
		m.mu.Unlock()
		return nil
	}
	w := &waiter{granted: make(chan struct{})}
	if w.next = w; m.waiters != nil {
		w.next, m.waiters.next = m.waiters.next, w
	}
	m.waiters = w
	m.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case <-w.granted:
		m.passLocked()
	default:
		w.gone = true
	}
	return context.Cause(ctx)
}

// TryLock locks the mutex if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	free := !m.locked
	m.locked = true
	return free
}

// Unlock passes the mutex to the first waiter, or frees it.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.passLocked()
}

func (m *Mutex) passLocked() {
	for m.waiters != nil {
		first := m.waiters.next
		if m.waiters.next = first.next; first == m.waiters {
			m.waiters = nil
		}
		if !first.gone {
			close(first.granted)
			return
		}
	}
	m.locked = false
}
