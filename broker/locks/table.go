// Package locks is the table of queue locks: which client of a group reads a queue
// in order.
//
// A Table is in memory only. After a restart every queue is free, and its owner asks
// again within 30 s. Replicated keeps the owners across restarts and promotions.
package locks

import (
	"cmp"
	"context"
	"sync"
	"time"
)

const (
	// Life is how long a lock lasts without being asked for again. A client takes its
	// own for lost after half of that, so that two never read at once. For the same
	// reason the end of a connection frees nothing: its client may only have lost the
	// way, and be in the middle of a message.
	Life = time.Minute
	// maxLocks is how many locks there may be, for all that clients ask.
	maxLocks = 1 << 20
)

// A Queue is what is locked, for one group.
type Queue struct {
	Topic string
	ID    int32
}

type lock struct {
	owner   string
	renewed time.Time // compared by monotonic time
}

func (l lock) live(now time.Time) bool { return now.Sub(l.renewed) <= Life }

// A Table holds the locks of all groups. The zero value is empty and ready. All
// methods are safe for concurrent use.
type Table struct {
	mu     sync.Mutex
	groups map[string]map[Queue]lock
	count  int
	max    int // maxLocks when 0
	swept  time.Time
}

// Lock gives a group's queue to the client, or lets it keep it for another Life. It
// reports false when another client has it, or when there is no room for more locks.
func (t *Table) Lock(group, client string, q Queue) bool {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.swept) > Life {
		t.sweepLocked(now)
	}
	held, taken := t.groups[group][q]
	switch {
	case taken && held.owner != client && held.live(now):
		return false
	case !taken && t.count >= cmp.Or(t.max, maxLocks):
		return false
	case !taken:
		t.count++
	}
	if t.groups == nil {
		t.groups = map[string]map[Queue]lock{}
	}
	if t.groups[group] == nil {
		t.groups[group] = map[Queue]lock{}
	}
	t.groups[group][q] = lock{owner: client, renewed: now}
	return true
}

// sweepLocked forgets the locks that are over, so that groups that are gone take no
// room.
func (t *Table) sweepLocked(now time.Time) {
	t.swept = now
	for group, queues := range t.groups {
		for q, l := range queues {
			if !l.live(now) {
				t.removeLocked(group, q)
			}
		}
	}
}

func (t *Table) removeLocked(group string, q Queue) {
	delete(t.groups[group], q)
	t.count--
	if len(t.groups[group]) == 0 {
		delete(t.groups, group)
	}
}

// Unlock frees a queue if the client has it.
func (t *Table) Unlock(group, client string, q Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l, ok := t.groups[group][q]; ok && l.owner == client {
		t.removeLocked(group, q)
	}
}

// LockAll calls Lock for each queue, and returns those that the client has now. It never fails; its
// signature is that of Replicated.LockAll.
func (t *Table) LockAll(_ context.Context, group, client string, queues []Queue) (granted []Queue, _ error) {
	for _, q := range queues {
		if t.Lock(group, client, q) {
			granted = append(granted, q)
		}
	}
	return granted, nil
}

// UnlockAll calls Unlock for each queue.
func (t *Table) UnlockAll(group, client string, queues []Queue) {
	for _, q := range queues {
		t.Unlock(group, client, q)
	}
}

// owner returns the client that has a queue, or "".
func (t *Table) owner(group string, q Queue) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l, ok := t.groups[group][q]; ok && l.live(time.Now()) {
		return l.owner
	}
	return ""
}

// Held says whether a member of the group has a lock, which means that the group
// reads in order.
func (t *Table) Held(group string) bool {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, l := range t.groups[group] {
		if l.live(now) {
			return true
		}
	}
	return false
}
