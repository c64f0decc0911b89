package client

import (
	"context"
	"runtime/debug"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
)

// queueCallbacks run ConsumerOptions.OnAssigned and OnRevoked, on the goroutine of each queue.
type queueCallbacks struct {
	assigned, revoked func(context.Context, Queue)
	enabled           <-chan struct{} // if not nil, callbacks wait until it is closed
	running           longlock.Mutex
}

// announce runs OnAssigned. It reports false if the queue stops first; the queue then has no callbacks.
func (m *member) announce(q *processQueue) bool {
	if c := &m.callbacks; c.enabled != nil && (c.assigned != nil || c.revoked != nil) {
		select {
		case <-c.enabled:
		case <-q.ctx.Done():
			return false
		}
	}
	m.runCallback(q, m.callbacks.assigned)
	return true
}

// runCallback counts the call as a batch in flight, so that Close does not wait for it without limit.
func (m *member) runCallback(q *processQueue, callback func(context.Context, Queue)) {
	if callback == nil {
		return
	}
	m.cache.countInFlight(1)
	defer m.cache.countInFlight(-1)
	m.callbacks.running.Lock()
	defer m.callbacks.running.Unlock()
	defer func() {
		if r := recover(); r != nil {
			m.logger.Error("rebalance callback panicked; continuing", "queue", q.queue, "panic", r, "stack", string(debug.Stack()))
		}
	}()
	queue := m.c.ns.unwrapQueue(q.queue)
	defer time.AfterFunc(stuckAfter, func() {
		m.logger.Warn("rebalance callback has not returned, so queues cannot start or move", "queue", queue, "running", stuckAfter)
	}).Stop()
	callback(q.handlers, queue)
}

func (c *cache) countInFlight(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inFlight += n
}
