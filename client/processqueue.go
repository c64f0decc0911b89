package client

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// A processQueue is a queue that a member reads. It has one goroutine, which pulls until the queue
// stops and then releases it.
type processQueue struct {
	queue Queue
	sub   *subscription
	lease *queueLease // nil without broker locks

	ctx      context.Context // ends when the queue stops: no pull or handler starts after that
	stop     context.CancelFunc
	handlers context.Context // for handlers; ends a grace period after ctx, or when the lock is lost
	abort    context.CancelFunc

	wanted bool // the last rebalance assigned it; guarded by member.mu

	committing longlock.Mutex
	released   bool         // the final commit has been made; guarded by committing
	rewound    int          // the rewinds of the last successful commit; guarded by committing
	committed  atomic.Int64 // the offset in the store, or -1 if that is unknown

	end atomic.Int64 // the queue's next offset, by the broker's last response

	replaced atomic.Bool // the cache has messages whose log offsets a broker that checks no epochs may have reused

	changed wake.Signal // one token: the cache has room, or a batch has ended
	queueCache
}

func (m *member) startQueue(sub *subscription, queue Queue, from queueStart, leaseEnd time.Time) {
	q := &processQueue{queue: queue, sub: sub, wanted: true, changed: wake.NewSignal()}
	q.ctx, q.stop = context.WithCancel(m.ctx)
	q.handlers, q.abort = q.ctx, q.stop
	if m.o.handlerGrace > 0 {
		q.handlers, q.abort = context.WithCancel(context.WithoutCancel(m.ctx))
	}
	if m.o.lockQueues {
		q.lease = newQueueLease(leaseEnd, func() {
			m.logger.Warn("queue lock lost; stopping the queue until it is locked again", "queue", queue)
			q.stop()
			q.abort()
		})
	}
	q.queueEpoch = m.offsets.epoch(queue)
	q.committed.Store(-1)
	if from.stored {
		q.committed.Store(from.offset)
	}
	m.mu.Lock()
	m.cache.add(q, from.offset, from.confirmed, m.paused[queue])
	m.queues[queue] = q
	m.mu.Unlock()
	m.logger.Info("queue assigned", "queue", queue, "offset", from.offset)
	m.running.Go(func() {
		m.serve(q)
		m.release(q)
	})
}

// serve pulls a queue until it stops, and then waits for its handlers. The rebalance callbacks enclose both.
func (m *member) serve(q *processQueue) {
	defer q.abort()
	context.AfterFunc(q.ctx, func() {
		if wake.Sleep(q.handlers, m.o.handlerGrace) {
			q.abort()
		}
	})
	announced := m.announce(q)
	(&pullLoop{m: m, q: q}).run()
	m.cache.remove(q)
	if announced {
		m.runCallback(q, m.callbacks.revoked)
	}
}

// recordEnd keeps the queue's end from the result of a pull.
func (q *processQueue) recordEnd(r PullResult, err error) {
	if err == nil {
		q.end.Store(r.Max)
	}
}

// isReleased reports whether commits of the queue have ended.
func (q *processQueue) isReleased() bool {
	q.committing.Lock()
	defer q.committing.Unlock()
	return q.released
}

// release commits and unlocks a queue whose handlers have returned.
func (m *member) release(q *processQueue) {
	if q.lease != nil && !m.o.manualCommit && m.ctx.Err() == nil {
		_ = m.retryForNextOwner(func() error { return m.commit(m.ctx, q, false) }) // the final commit tries again
	}
	if m.o.manualCommit {
		q.committing.Lock()
		q.released = true
		q.committing.Unlock()
	} else if err := m.commit(context.WithoutCancel(q.ctx), q, true); err != nil && m.ctx.Err() != nil {
		m.noteStopError(err)
	}
	m.releaseLock(q)

	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.queues, q.queue)
	if q.wanted {
		m.wake.Notify()
	}
}
