package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/protocol"
)

// slowestLink, in bytes a second, extends a request's timeout by the time to transmit all requests in flight.
const slowestLink = 256 << 10

// A sendLaneID names a lane within a topic. Messages that must stay in their queue do not share a lane
// with messages that can fail over.
type sendLaneID struct {
	broker string
	queue  int32
	fixed  bool
}

// A sendLane sends the batches of one queue, one request at a time: Apache's broker handles the requests
// of a connection in parallel, so a second request could overtake the first.
type sendLane struct {
	s       *sendPipeline
	topic   *asyncTopic
	id      sendLaneID
	waiting []*asyncBatch // guarded by the pipeline's mutex

	// Only run uses the rest.
	home        placement
	unreachable error // of the last attempt, if it got no response
}

// run sends batches until none waits.
func (l *sendLane) run() {
	for b := l.next(nil); b != nil; b = l.next(b) {
		l.deliver(b, 0, len(b.entries), sendDoubt{})
	}
}

// next hands a finished batch, if any, to the callbacks and returns the next one. Without one it removes the lane.
func (l *sendLane) next(finished *asyncBatch) *asyncBatch {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if finished != nil {
		l.s.finishLocked(finished)
	}
	if len(l.waiting) == 0 {
		delete(l.topic.lanes, l.id)
		return nil
	}
	b := l.waiting[0]
	l.waiting[0], l.waiting = nil, l.waiting[1:]
	return b
}

// deliver records the outcomes of b.entries[from:to]. It bisects a range that cannot be stored as a
// whole, so that only the messages at fault fail. doubt is that of the range from which this one was cut.
func (l *sendLane) deliver(b *asyncBatch, from, to int, doubt sendDoubt) {
	var result SendResult
	out := b.request(from, to)
	out.doubt = doubt
	err := l.keyFailure(b.entries[from:to])
	divisible := true
	if err == nil {
		result, err = l.send(b, &out)
		divisible = isRejection(err) && (out.doubt.attempt == nil || !isTransient(err))
	}
	if err != nil && divisible && to-from > 1 {
		middle, known := (from+to)/2, len(b.outcomes)
		out.doubt.unrecognizable = out.doubt.attempt != nil // the halves get new numbers
		l.deliver(b, from, middle, out.doubt)
		l.deliver(b, middle, to, out.doubt)
		if errors.Is(err, ErrMessage) && !slices.ContainsFunc(b.outcomes[known:], func(o asyncOutcome) bool { return o.err != nil }) {
			l.s.limitBatches(len(out.body) / 2) // every message was valid, so the batch was too large
		}
		return
	}
	if err != nil {
		l.failKeys(b.entries[from:to], err)
		err = out.doubt.qualify(err)
	}
	b.outcomes = append(b.outcomes, asyncOutcome{to, result, err})
}

func (s *sendPipeline) limitBatches(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.batchBytes = min(s.batchBytes, max(bytes, minAsyncBatchBytes))
}

func isRejection(err error) bool {
	_, ok := errors.AsType[*protocol.Error](err)
	return ok
}

// keyFailure returns an error if one of the entries follows a failed message with its ordering key.
func (l *sendLane) keyFailure(entries []asyncEntry) error {
	if !l.id.fixed {
		return nil
	}
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	for i := range entries {
		if key := entries[i].key; key != nil && key.failure != nil {
			return key.failure
		}
	}
	return nil
}

// failKeys keeps later messages from overtaking entries that the application may want to send again.
func (l *sendLane) failKeys(entries []asyncEntry, cause error) {
	if !retryable(cause) {
		return
	}
	failure := fmt.Errorf("%w, because an earlier message with its ordering key failed: %w", ErrNotSent, asCause(cause))
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	for i := range entries {
		if key := entries[i].key; key != nil && key.failure == nil {
			key.failure = failure
		}
	}
}

// asCause returns another request's error without its claim about whether that request was sent.
func asCause(err error) error {
	if isRejection(err) {
		return err
	}
	if errors.Is(err, ErrNotRunning) {
		return errClientNotRunning
	}
	return fmt.Errorf("%w (%s)", ErrUnavailable, err.Error())
}

// send sends some entries of b as one request, with retries.
func (l *sendLane) send(b *asyncBatch, out *outgoing) (SendResult, error) {
	p := l.s.p
	if l.unreachable != nil && !time.Now().Before(b.deadline) && l.s.ctx.Err() == nil {
		return SendResult{}, fmt.Errorf("%w within %v: %w", ErrNotSent, p.o.AsyncTimeout, asCause(l.unreachable))
	}
	if p.o.Retries > 0 {
		p.c.slots.number(out)
		defer p.c.slots.release(out)
	}
	at, began := l.target(out, ""), time.Now()
	backoff := asyncBackoff
	for l.s.ctx.Err() == nil {
		changed := p.c.MasterChanged()
		result, err := l.attempt(&at, out, b.deadline)
		if err == nil {
			b.failures = 0
			return result, nil
		}
		b.failures++
		if l.s.ctx.Err() != nil {
			break
		}
		refresh := p.c.refreshAfter(l.topic.name, err)
		if !l.mayRetry(b, out, err) && !p.movesForTimers(&at, out, err) {
			return SendResult{}, err
		}
		stay := p.staysAt(l.s.ctx, &at, out, err, l.s.stayUntil(began, b.deadline))
		retryAt := time.Now().Add(min(backoff.Next(), time.Until(b.deadline)))
		refresh.wait(l.s.ctx, err)
		wake.SleepOr(l.s.ctx, time.Until(retryAt), changed)
		if stay {
			p.followKnownRoute(&at)
		} else {
			at = l.target(out, at.queue.BrokerName)
		}
	}
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return SendResult{}, l.s.withObstacleLocked(fmt.Errorf("send to %s: %w: %w", l.topic.name, ErrNotSent, errProducerClosed))
}

// stayUntil returns the time for Producer.staysAt: half of what a request had when it began. A producer that is
// closing has only seconds left.
func (s *sendPipeline) stayUntil(began, deadline time.Time) time.Time {
	limit := deadline.Sub(began)
	if s.p.closed.Load() {
		limit = min(limit, s.p.c.o.StopTimeout)
	}
	return began.Add(limit / 2)
}

// mayRetry reports whether to repeat a failed request unchanged.
func (l *sendLane) mayRetry(b *asyncBatch, out *outgoing, err error) bool {
	retries := l.s.p.o.Retries
	switch {
	case !retryable(err) || !time.Now().Before(b.deadline):
		return false
	case retries == 0:
		return errors.Is(err, ErrNotSent) // waiting for a connection is not an attempt
	case !isRejection(err) || b.failures <= retries:
		return true
	case out.doubt.attempt != nil && isTransient(err):
		return true // a broker recognizes only the same request
	}
	// A batch that is rejected again and again is bisected, because one message or its size may be the cause.
	return out.single && (errors.Is(err, ErrBusy) || hasCode(err, protocol.SystemError))
}

// attempt sends one request. If a retry could go to another broker, it leaves half of the time until deadline for that.
func (l *sendLane) attempt(at *placement, out *outgoing, deadline time.Time) (SendResult, error) {
	s, size := l.s, int64(len(out.body))
	timeout := s.p.o.Timeout
	if half := time.Until(deadline) / 2; half < timeout && s.p.o.Retries > 0 && s.p.canMove(at, out, half) {
		timeout = half
	}
	transmission := time.Duration(s.inFlight.Add(size)) * time.Second / slowestLink
	defer s.inFlight.Add(-size)
	ctx, cancel := context.WithTimeout(s.ctx, timeout+transmission)
	defer cancel()
	result, err := s.p.send(ctx, at.route, at.queue, out)
	l.unreachable = nil
	if errors.Is(err, ErrUnavailable) {
		l.unreachable = err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.obstacle = nil
	} else if retryable(err) && s.ctx.Err() == nil {
		s.obstacle = asCause(err)
	}
	return result, err
}

// target returns where the next attempt goes: the lane's queue, or another if that is allowed and better.
// failed is the broker of the last attempt, if any.
func (l *sendLane) target(out *outgoing, failed string) placement {
	s := l.s
	route := s.p.c.routes.get(l.topic.name)
	if route == nil {
		// The topic is being created. Look for its route in the background.
		s.p.c.refreshAfter(l.topic.name, errNoWritableQueue)
		s.p.followKnownRoute(&l.home)
		route = l.home.route
	}
	l.home.follow(route)
	if l.home.fixed || len(route.Write) == 0 {
		return l.home
	}
	wish := brokerWish{failed, out.timer}
	if slices.Contains(route.Write, l.home.queue) && (len(route.brokers) == 1 || s.p.rank(route, l.id.broker, wish) == rankHealthy) {
		return l.home
	}
	return placement{route: route, queue: s.p.nextQueue(route, wish)}
}
