package client

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// A broker keeps a queue lock for 60 s after its last renewal. The member relies on it for half of
// that, which leaves a handler time to notice that its context has ended.
const (
	lockLease   = 30 * time.Second
	lockRenewal = 10 * time.Second
	lockRetry   = time.Second // after a renewal that failed
)

// A queueLease is a member's claim to the broker's lock of one queue.
type queueLease struct {
	requests longlock.Mutex // keeps a renewal from overtaking the unlock
	unlocked bool           // guarded by requests

	mu     sync.Mutex
	end    time.Time
	expiry *time.Timer
}

// newQueueLease returns a lease that calls lost when it expires.
func newQueueLease(end time.Time, lost func()) *queueLease {
	return &queueLease{end: end, expiry: time.AfterFunc(time.Until(end), lost)}
}

// moveEnd extends or ends the lease. An expired lease stays expired, as another member may have had the lock.
func (l *queueLease) moveEnd(end time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Now().Before(l.end) && l.expiry.Stop() {
		l.end = end
		l.expiry.Reset(time.Until(end))
	}
}

func (l *queueLease) endsAt() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end
}

// holdsLock reads the clock, because after a pause of the process the expiry timer may run late.
func (m *member) holdsLock(q *processQueue) bool {
	return q.lease == nil || time.Now().Before(q.lease.endsAt())
}

// lockQueues asks the brokers for the locks of queues, and returns when each granted lease ends.
func (m *member) lockQueues(ctx context.Context, queues []Queue) (map[Queue]time.Time, error) {
	if !m.o.lockQueues {
		return nil, nil
	}
	var mu sync.Mutex
	leases := make(map[Queue]time.Time)
	err := inParallel(byBroker(queues, func(q Queue) Queue { return q }), func(queues []Queue) error {
		granted, end, err := m.requestLocks(ctx, queues)
		mu.Lock()
		defer mu.Unlock()
		for _, q := range granted {
			leases[q] = end
		}
		return err
	})
	return leases, err
}

// requestLocks takes or renews locks at one broker.
func (m *member) requestLocks(ctx context.Context, queues []Queue) (granted []Queue, end time.Time, err error) {
	end = time.Now().Add(lockLease)
	resp, err := m.lockRequest(ctx, protocol.LockBatchMQ, queues)
	var body protocol.LockBatchResponse
	if err == nil {
		err = protocol.Unmarshal(resp.Body, &body)
	}
	if err != nil {
		return nil, end, fmt.Errorf("cannot lock queues of %s: %w", queues[0].BrokerName, err)
	}
	return body.LockOKMQSet, end, nil
}

// lockRequest awaits the response even after ctx ends, so that no lock is granted unnoticed.
func (m *member) lockRequest(ctx context.Context, code protocol.RequestCode, queues []Queue) (*protocol.Command, error) {
	body, err := protocol.Marshal(protocol.LockBatchRequest{ClientID: m.c.id, ConsumerGroup: m.o.group, MQSet: queues})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), m.c.o.CallTimeout)
	defer cancel()
	// A slave has a lock table of its own, so it could grant a lock that the master gave to another member.
	addr, err := m.c.masterOf(ctx, queues[0].Topic, queues[0].BrokerName)
	if err != nil {
		return nil, err
	}
	return m.c.CallOK(ctx, addr, protocol.NewRequest(code, nil, body))
}

// maintainLocks renews the locks until ctx ends.
func (m *member) maintainLocks(ctx context.Context) {
	for wait := lockRenewal; ; {
		select {
		case <-ctx.Done():
			return
		case <-m.renew:
		case <-time.After(wait):
		}
		wait = lockRenewal
		if m.renewLocks(ctx) != nil {
			wait = lockRetry
		}
	}
}

// suspendLocks pauses each locked queue until its next renewal. A closed connection may mean that a broker
// is restarting, after which it grants its locks to the first member that asks.
func (m *member) suspendLocks() {
	if !m.o.lockQueues {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.suspensions++
	for _, q := range m.queues {
		m.cache.setPaused(q, true)
	}
	m.renew.Notify()
}

// resumeRenewed resumes a queue unless a connection has closed since its renewal began.
func (m *member) resumeRenewed(q *processQueue, suspensions int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.suspensions == suspensions {
		m.cache.setPaused(q, false)
	}
}

// renewLocks extends the leases of all queues, including those that wait for a handler to return.
func (m *member) renewLocks(ctx context.Context) error {
	m.mu.Lock()
	suspensions := m.suspensions
	m.mu.Unlock()
	return inParallel(byBroker(m.processQueues(), func(q *processQueue) Queue { return q.queue }), func(held []*processQueue) error {
		var queues []Queue
		for _, q := range held {
			q.lease.requests.Lock()
			defer q.lease.requests.Unlock()
			if !q.lease.unlocked && m.holdsLock(q) {
				queues = append(queues, q.queue)
			}
		}
		if len(queues) == 0 {
			return nil
		}
		granted, end, err := m.requestLocks(ctx, queues)
		if err != nil {
			m.logger.Warn("cannot renew queue locks; retrying", "err", err)
			return err
		}
		for _, q := range held {
			if slices.Contains(granted, q.queue) {
				q.lease.moveEnd(end)
				m.resumeRenewed(q, suspensions)
			} else {
				q.lease.moveEnd(time.Now())
			}
		}
		return nil
	})
}

// releaseLock gives up the lock of a queue whose handlers have returned.
func (m *member) releaseLock(q *processQueue) {
	if q.lease == nil {
		return
	}
	q.lease.requests.Lock() // waits for a renewal in flight
	q.lease.unlocked = true
	q.lease.expiry.Stop()
	q.lease.requests.Unlock()
	m.warnIfStillLocked(q.queue, m.retryForNextOwner(func() error { return m.requestUnlock(q.queue) }))
}

// retryForNextOwner repeats a step of releasing a locked queue, for at most a lease and until the member
// stops. A replicated broker keeps its locks across a fail-over, during which the step fails.
func (m *member) retryForNextOwner(step func() error) error {
	deadline := time.Now().Add(lockLease)
	for {
		if err := step(); err == nil || time.Now().After(deadline) || !wake.Sleep(m.ctx, lockRetry) {
			return err
		}
	}
}

// unlockQueue makes one attempt to give up the lock of a queue that was not started.
func (m *member) unlockQueue(queue Queue) {
	if m.o.lockQueues {
		m.warnIfStillLocked(queue, m.requestUnlock(queue))
	}
}

func (m *member) requestUnlock(queue Queue) error {
	_, err := m.lockRequest(m.ctx, protocol.UnlockBatchMQ, []Queue{queue})
	return err
}

func (m *member) warnIfStillLocked(queue Queue, err error) {
	if err != nil {
		m.logger.Warn("cannot unlock a queue; its next owner waits up to a minute", "queue", queue, "err", err)
	}
}

// byBroker groups elements by the broker of their queue.
func byBroker[T any](elements []T, queueOf func(T) Queue) [][]T {
	groups := make(map[string][]T)
	for _, e := range elements {
		name := queueOf(e).BrokerName
		groups[name] = append(groups[name], e)
	}
	return slices.Collect(maps.Values(groups))
}
