package client

import (
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/queueepoch"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/protocol/message"
)

const (
	flowControlWait = 20 * time.Millisecond // before repeating a pull that the broker has throttled
	// A broker that keeps responding at once without advancing the offset must not be asked in a tight loop.
	quickResponse  = 100 * time.Millisecond
	quickResponses = 3
	quickPullWait  = time.Second
	// resetCheckInterval is how often a queue that cannot be pulled looks for an offset reset.
	resetCheckInterval = 5 * time.Second
)

// A pullLoop fills the cache from one queue.
type pullLoop struct {
	m      *member
	q      *processQueue
	broker int64 // id of the master or slave to ask, as the last response suggested

	failures, quick, illegal int // consecutive responses of each kind

	ahead    readAhead
	estimate pullEstimate
	loss     lossCheck
}

func (l *pullLoop) run() {
	for l.q.ctx.Err() == nil {
		at, changed := l.m.cache.position(l.q), l.m.c.MasterChanged()
		if !l.m.cache.awaitRoom(at.ctx, l.q, resetCheckInterval) {
			if r, redirected := l.probe(at); redirected {
				l.move(at, r)
			}
		} else if wait := l.pull(at); wait > 0 {
			wake.SleepOr(at.ctx, wait, changed)
		}
	}
}

func (l *pullLoop) request(at position, count int, hold time.Duration) (PullResult, error) {
	r, err := l.m.c.Pull(at.ctx, l.pullRequest(at, count, hold))
	l.q.recordEnd(r, err)
	return r, err
}

func (l *pullLoop) pullRequest(at position, count int, hold time.Duration) PullRequest {
	return PullRequest{
		Queue: l.q.queue, Group: l.m.o.group, Offset: at.offset, Max: count, Suspend: hold, BrokerID: l.broker,
		Subscription: l.q.sub.expression, SQL: l.q.sub.sql, Version: l.q.sub.version, epoch: protocol.Some(at.queueEpoch),
	}
}

// pull makes one request and returns how long to wait before the next.
func (l *pullLoop) pull(at position) time.Duration {
	defer l.trimReservation()
	if moved, err := l.checkAfterOutage(at); moved || at.ctx.Err() != nil {
		return 0
	} else if err != nil {
		return l.failed(at, err)
	}
	asked := time.Now()
	r, err := l.fetch(at)
	if at.ctx.Err() != nil {
		return 0
	}
	if err == nil && r.Status == PullFound && r.Next <= at.offset {
		err = errors.New("the broker returned messages without advancing the offset")
	}
	if err != nil {
		return l.failed(at, err)
	}
	if l.failures > 0 {
		l.m.refreshSoon()
	}
	l.failures, l.broker = 0, r.BrokerID
	if r.Status == PullOffsetIllegal {
		l.move(at, r)
		if l.illegal++; l.illegal > 1 {
			return l.m.o.pullErrorInterval
		}
		return 0
	}
	if l.illegal = 0; !l.loss.accept(at, r) {
		return 0
	}
	took := time.Since(asked)
	l.readOn(at, r)
	l.store(at, r, took)
	if r.Next > at.offset || took >= quickResponse {
		l.quick = 0
	} else if l.quick++; l.quick > quickResponses {
		return quickPullWait
	}
	return 0
}

func (l *pullLoop) store(at position, r PullResult, took time.Duration) {
	sub := l.q.sub
	next := at
	next.queueEpoch = r.epochAfter(at.queueEpoch)
	if r.Status == PullFound {
		sub.stats.pulled.add(len(r.Messages), took)
	}
	ms := slices.DeleteFunc(r.Messages, func(msg *Message) bool { return !sub.matches(msg) })
	retried := sub.isRetryTopic() && sub.topic == message.RetryTopic(l.m.o.group)
	for _, msg := range ms {
		l.m.restoreTopic(msg, retried)
	}
	l.m.cache.put(l.q, next, ms, r.Next)
	if l.m.broadcasts() && at.queueEpoch.End == 0 && next.queueEpoch.End > 0 {
		l.q.committed.Store(-1) // the offset file needs the epoch even if no message comes
	}
}

func (l *pullLoop) failed(at position, err error) time.Duration {
	if hasCode(err, protocol.FlowControl) {
		return flowControlWait
	}
	if err := l.q.sub.filterError(err); err != nil {
		l.m.stop(&fatalError{l.m.o.group, err})
	}
	if l.failures++; l.failures == 1 {
		l.m.logger.Warn("cannot pull; retrying", "queue", l.q.queue, "offset", at.offset, "err", err)
	}
	l.broker = masterID
	if errors.Is(err, ErrUnavailable) && !l.m.broadcasts() {
		l.q.committed.Store(-1) // a broker that crashed may have lost the last commit
	}
	l.m.refreshSoon()
	return l.m.o.pullErrorInterval
}

// probe asks the broker whether it redirects a queue that cannot be pulled. Brokers report an operator's offset
// reset only in response to a pull, and a queue that is blocked by a failing message needs the reset most.
func (l *pullLoop) probe(at position) (r PullResult, redirected bool) {
	if at.ctx.Err() != nil {
		return r, false
	}
	r, err := l.request(at, 1, 0)
	return r, err == nil && r.Status == PullOffsetIllegal
}

// isReset reports whether a pull from at was redirected by an operator. Brokers that check no epochs may not say
// why, but have no other reason for an offset inside the queue.
func isReset(at position, r PullResult) bool {
	if r.epoch.Present {
		return r.remark == queueepoch.RemarkReset
	}
	return r.Min <= at.offset && at.offset <= r.Max
}

// move follows a broker's redirection.
func (l *pullLoop) move(at position, r PullResult) {
	switch {
	case isReset(at, r):
		l.m.followReset(l.q, at, r)
	case r.remark == queueepoch.RemarkDiverged:
		l.continueAt(at, r.Next, r.epoch.Value)
	case at.offset < r.Min:
		l.continueAt(at, r.Next, at.queueEpoch)
	default:
		if next, err := l.afterOverflow(at, r); err == nil {
			l.continueAt(at, next, withoutMessage(at.queueEpoch))
		} else if at.ctx.Err() == nil {
			l.failed(at, err)
		}
	}
}

// continueAt moves past messages that have expired, or back to offsets that the broker has lost. The cache
// may hold the only copy of such messages, so it is consumed first.
func (l *pullLoop) continueAt(at position, next int64, epoch queueepoch.Epoch) {
	to := position{at.ctx, next, at.epoch, epoch}
	if next > at.offset {
		l.m.logger.Warn("the broker no longer has this part of the queue; moving", "queue", l.q.queue, "offset", at.offset, "next", next)
	} else {
		l.m.logger.Warn("the broker has lost messages or the queue was replaced; continuing where the histories diverge",
			"queue", l.q.queue, "offset", at.offset, "next", next)
		l.q.replaced.Store(l.loss.byClient)
		defer l.q.replaced.Store(false)
	}
	for !l.m.cache.awaitEmpty(at.ctx, l.q, resetCheckInterval) {
		if at.ctx.Err() != nil {
			return
		}
		if later, redirected := l.probe(to); redirected && isReset(to, later) {
			l.m.followReset(l.q, to, later)
			return
		}
	}
	l.m.cache.put(l.q, to, nil, next)
	l.q.committed.Store(-1)
	if !l.m.o.manualCommit {
		_ = l.m.commit(at.ctx, l.q, false) // a failure is logged, and repeated at the next interval
	}
}

// followReset discards a queue's cached messages and continues where the response to a pull from at says.
func (m *member) followReset(q *processQueue, at position, r PullResult) {
	if m.cache.reset(q, at, r.Next, r.epoch.Value) {
		m.commitReset(q, r.Next)
	}
}

// commitReset commits a queue that an operator has moved.
func (m *member) commitReset(q *processQueue, offset int64) {
	m.logger.Info("offset reset", "queue", q.queue, "offset", offset)
	q.committed.Store(-1)
	_ = m.commit(q.ctx, q, false) // a failure is logged, and repeated at the next interval
}
