package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/protocol"
)

const (
	rebalanceRetry = time.Second            // after a rebalance that is incomplete
	refreshDelay   = 500 * time.Millisecond // collects the failures of several queues into one rebalance
	// deniedLimit is how long a member that has joined its group tolerates being denied, so that
	// a short mistake in the server's rules does not stop it.
	deniedLimit = time.Minute
)

// errPending marks a rebalance that must be repeated although nothing has failed.
var errPending = errors.New("queues are not available yet")

// A fatalError is the reason why a member stopped by itself.
type fatalError struct {
	group string
	cause error
}

func (e *fatalError) Error() string { return fmt.Sprintf("consumer of group %s: %v", e.group, e.cause) }
func (e *fatalError) Unwrap() error { return e.cause }

// rebalanceState is guarded by member.rebalancing.
type rebalanceState struct {
	registered  map[string]bool // addresses of brokers that have been sent a heartbeat
	joined      bool            // a rebalance has ended without a denial after reaching a broker
	differs     bool            // the members' subscriptions, by the last response of a broker
	deniedSince time.Time
}

// rebalanceLoop rebalances at every interval and on request, until the member stops.
func (m *member) rebalanceLoop(wait time.Duration) {
	for changed := m.c.MasterChanged(); ; {
		if wait == m.o.rebalanceInterval { // the last rebalance was complete
			changed = nil
		}
		select {
		case <-m.ctx.Done():
			return
		case <-m.wake:
		case <-changed:
		case <-time.After(wait):
		}
		changed = m.c.MasterChanged()
		wait = m.nextRebalance(m.rebalance(m.ctx))
	}
}

func (m *member) nextRebalance(result error) time.Duration {
	if result != nil {
		return min(m.o.rebalanceInterval, rebalanceRetry)
	}
	return m.o.rebalanceInterval
}

// refreshSoon schedules a rebalance that refreshes the routes and registers again. A broker that
// has failed a request may have moved, or restarted and forgotten this member.
func (m *member) refreshSoon() {
	if !m.stale.Swap(true) {
		m.c.watch.suspicion.notify()
		time.AfterFunc(refreshDelay, m.wake.Notify)
	}
}

// rebalance brings the queues of every topic in line with the assignment. A topic that fails keeps its
// queues, and a hung broker delays only its own. An error that retrying cannot cure also stops the member.
func (m *member) rebalance(ctx context.Context) error {
	m.rebalancing.Lock()
	defer m.rebalancing.Unlock()
	if m.ctx.Err() != nil {
		return context.Cause(m.ctx)
	}
	ctx, cancel := context.WithCancel(skippingHung(ctx))
	defer cancel()
	defer context.AfterFunc(m.ctx, cancel)()

	refresh := m.stale.Swap(false)
	if refresh {
		clear(m.registered)
	}
	var errs []error
	reached := false
	for _, sub := range m.subs {
		err := m.rebalanceTopic(ctx, sub, refresh)
		if ctx.Err() != nil {
			return cmp.Or(context.Cause(m.ctx), ctx.Err())
		}
		if errors.Is(err, ErrTopicNotFound) && sub.isRetryTopic() {
			continue // it exists only once a broker has created it
		}
		m.logChange(sub, err)
		reached = reached || err == nil || errors.Is(err, errPending)
		if err != nil {
			errs = append(errs, fmt.Errorf("topic %s: %w", sub.topic, err))
		}
		if errors.Is(err, ErrDenied) || errors.Is(err, ErrNotRunning) {
			break // the other topics would repeat it
		}
	}
	err := errors.Join(errs...)
	if m.isFatal(err, reached) {
		m.logger.Error("consumer stops", "err", err)
		m.stop(&fatalError{m.o.group, err})
	}
	return err
}

// isFatal reports whether the result of a rebalance stops the member. reached says that some topic had no error.
func (m *member) isFatal(err error, reached bool) bool {
	switch {
	case errors.Is(err, ErrFilter), errors.Is(err, ErrNotRunning), errors.Is(err, ErrClosed):
		return true
	case errors.Is(err, ErrDenied), errors.Is(err, ErrGroupNotFound) && !m.o.selfRun:
		if m.deniedSince.IsZero() {
			m.deniedSince = time.Now()
		}
		return !m.joined || time.Since(m.deniedSince) >= deniedLimit
	}
	m.joined, m.deniedSince = m.joined || reached, time.Time{}
	return false
}

// logChange logs when a topic starts or stops failing. A failing topic is tried every second.
func (m *member) logChange(sub *subscription, err error) {
	switch failed := err != nil && !errors.Is(err, errPending); {
	case !failed && sub.problem != "":
		sub.problem = ""
		m.logger.Info("queues assigned", "topic", sub.topic)
	case failed && sub.problem != err.Error():
		sub.problem = err.Error()
		if errcode.Is(err, protocol.TopicNotExist) {
			m.logger.Warn("the topic does not exist; waiting for it", "topic", sub.topic, "err", err)
		} else {
			m.logger.Warn("cannot assign queues; retrying", "topic", sub.topic, "err", err)
		}
	}
}

func (m *member) rebalanceTopic(ctx context.Context, sub *subscription, refresh bool) error {
	defer func() { sub.start.late = true }()
	if refresh {
		_, _ = m.c.RefreshRoute(ctx, sub.topic) // on failure the last route stays in use
	}
	route, err := m.c.Route(ctx, sub.topic)
	if errors.Is(err, ErrTopicNotFound) && !sub.start.late && !sub.isRetryTopic() {
		return cmp.Or(m.checkWithoutTopic(ctx, sub), err)
	} else if err != nil {
		return err
	}
	if err := m.register(ctx, route); err != nil {
		return err
	}
	if err := m.checkFilter(ctx, sub, route); err != nil {
		return err
	}
	if err := m.findStart(ctx, sub, route); err != nil {
		return err
	}
	startErr := m.saveStarts(ctx, sub, route)
	if m.popFrom != nil {
		return cmp.Or(m.popFrom(ctx, sub, sub.start.withoutUnsaved(route)), startErr)
	}
	queues, err := m.allocate(ctx, sub, route)
	if err != nil && !errors.Is(err, errNotMember) {
		return err
	}
	return cmp.Or(startErr, m.take(ctx, sub, queues), err)
}

// allocate returns the queues of a topic that the member should read.
func (m *member) allocate(ctx context.Context, sub *subscription, route *Route) ([]Queue, error) {
	switch {
	case m.o.manualAssign:
		m.mu.Lock()
		defer m.mu.Unlock()
		return slices.DeleteFunc(slices.Clone(m.assigned), func(q Queue) bool { return q.Topic != sub.topic }), nil
	case m.broadcasts():
		return route.Read, nil
	}
	members, err := m.groupMembers(ctx, route)
	if err != nil {
		return nil, err
	}
	if route.static {
		return allocateLogical(m.o.strategy, m.c.id, members, route.Read), nil
	}
	return m.o.strategy.Allocate(m.c.id, members, route.Read), nil
}

// take makes the member read exactly these queues of a topic. Queues that it cannot start are left to the next rebalance.
func (m *member) take(ctx context.Context, sub *subscription, queues []Queue) error {
	missing := m.revokeOthers(sub, queues)
	leases, lockErr := m.lockQueues(ctx, missing)
	startErr := inParallel(missing, func(queue Queue) error {
		lease, locked := leases[queue]
		if m.o.lockQueues && !locked || m.readsAtFormerLeader(queue) {
			return errPending
		}
		from, err := m.startOf(ctx, sub, queue)
		if err != nil {
			m.unlockQueue(queue)
			return fmt.Errorf("cannot find the offset of queue %d of %s: %w", queue.QueueID, queue.BrokerName, err)
		}
		m.startQueue(sub, queue, from, lease)
		return nil
	})
	return cmp.Or(lockErr, startErr)
}

// revokeOthers stops the topic's queues that are not wanted, and returns the wanted ones that can be started.
func (m *member) revokeOthers(sub *subscription, wanted []Queue) (missing []Queue) {
	keep := make(map[Queue]bool, len(wanted))
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, queue := range wanted {
		if queue.Topic != sub.topic || keep[queue] {
			continue
		}
		keep[queue] = true
		if m.queues[queue] == nil {
			missing = append(missing, queue)
		}
	}
	for queue, q := range m.queues {
		if q.sub != sub {
			continue
		}
		if q.wanted = keep[queue]; !q.wanted && q.ctx.Err() == nil {
			q.stop()
			m.logger.Info("queue revoked", "queue", queue)
		}
	}
	return missing
}
