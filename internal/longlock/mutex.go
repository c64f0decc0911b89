// Package longlock has a mutex for critical sections that wait for the network or a timer.
package longlock

import "sync"

// A Mutex is like sync.Mutex, but its waiters block on a channel. In a testing/synctest bubble, time then
// advances while they wait. The zero value is unlocked, and an uncontended Mutex allocates nothing.
type Mutex struct {
	mu      sync.Mutex
	locked  bool
	waiters *waiter // the last of a circular list; its next is the first
}

type waiter struct {
	granted chan struct{}
	next    *waiter
}

// Lock blocks until the mutex is free. Waiters get it in order.
func (m *Mutex) Lock() {
	m.mu.Lock()
	if !m.locked {
		m.locked = true
		m.mu.Unlock()
		return
	}
	w := &waiter{granted: make(chan struct{})}
	if w.next = w; m.waiters != nil {
		w.next, m.waiters.next = m.waiters.next, w
	}
	m.waiters = w
	m.mu.Unlock()
	<-w.granted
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
	if m.waiters == nil {
		m.locked = false
		return
	}
	first := m.waiters.next
	if m.waiters.next = first.next; first == m.waiters {
		m.waiters = nil
	}
	close(first.granted)
}
