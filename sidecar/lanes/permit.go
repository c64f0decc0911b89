package lanes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/spool"
)

// A permit is the right to send one batch. It is charged in full when it is issued, then by the bytes
// that were read, and in the end by the bytes that the sender put on the wire.
type permit struct {
	ctx      context.Context // ends with the sender, or when the batch is aborted
	cancel   context.CancelFunc
	entry    *entry
	sender   *sender
	limit    spool.Limit
	live     bool // it is for live data
	profile  string
	budget   int64 // daily, of that profile
	reroutes int64 // of the scheduler when it was issued; a failure from before a fail-over says nothing about the new master

	// Guarded by the scheduler's lock.
	queue     *fairQueue
	flow      *flow
	probe     *outage // whose end it is to find
	shared    bool    // it is charged to the fresh share
	bytes     int64   // of records
	messages  int     // that were given to the sender
	charged   int64   // to rate and budget, as an estimate
	buffered  bool
	inFlight  bool
	load      int64         // bytes in flight when it was sent, its own included
	since     time.Time     // start of the current step
	extension time.Duration // time that the step may take beyond the usual limit
}

func (s *scheduler) issueLocked(e *entry, live bool, size int64) *permit {
	p := &permit{
		entry: e, sender: s.sender.Load(), limit: s.settings.Load().Limit, live: live, profile: s.profile, budget: s.limits.DailyBudget,
		queue: &s.backlog, flow: e.backlog.flow, buffered: true, inFlight: true, since: time.Now(), reroutes: s.reroutes,
	}
	if live {
		p.queue, p.flow = &s.live, e.live.flow
	}
	p.limit.Bytes = min(p.limit.Bytes, int(size))
	p.queue.inFlight.batches++
	p.queue.buffered.batches++
	p.resizeLocked(size)
	p.chargeLocked(size)
	e.moveLocked(nil, nil)
	s.permits[p] = struct{}{}
	s.throttleUntil = earlier(s.throttleUntil, p.since.Add(time.Second))
	return p
}

// locked runs f under the scheduler's lock and then wakes the scheduler.
func (p *permit) locked(f func(s *scheduler)) {
	s := p.entry.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s)
	s.changed.Notify()
}

func (p *permit) resizeLocked(bytes int64) {
	p.queue.inFlight.bytes += bytes - p.bytes
	p.queue.buffered.bytes += bytes - p.bytes
	p.flow.served += float64(bytes-p.bytes) / float64(p.flow.weight)
	p.entry.scheduler.pace.take(time.Now(), bytes-p.bytes)
	p.bytes = bytes
}

// chargeLocked replaces the permit's charge to rate and budget.
func (p *permit) chargeLocked(bytes int64) {
	s, now := p.entry.scheduler, time.Now()
	if p.profile == s.profile {
		s.rate.take(now, bytes-p.charged)
		if p.shared {
			s.share.take(now, bytes-p.charged)
		}
	}
	s.quota.add(p.profile, bytes-p.charged)
	p.charged = bytes
}

// chargeWireLocked replaces the estimate by the sender's wire bytes that no permit has been charged yet.
// Those may belong to other batches, so the fresh share keeps the estimate.
func (p *permit) chargeWireLocked(wire uint64) {
	u := &p.sender.charges
	cost := max(wire, u.wire) - u.wire
	u.wire += cost
	u.ahead += int64(cost)
	p.shared = false
	p.chargeLocked(int64(cost))
	p.charged = 0
}

// enlarge reports whether the permit may take bytes of memory. A batch has at least one message, which
// can be far larger than the size that the permit was issued for.
func (p *permit) enlarge(bytes int) (ok bool) {
	if bytes <= p.limit.Bytes {
		return true
	}
	p.locked(func(*scheduler) {
		// A probe would be issued again at once, and there is only one at a time.
		if ok = p.probe != nil || p.queue.buffered.bytes-p.bytes < maxBufferedBytes; ok {
			p.resizeLocked(int64(bytes))
		}
	})
	return ok
}

// weigh records how many bytes were read, and how many of them will be sent.
func (p *permit) weigh(read, outgoing int) {
	p.locked(func(*scheduler) {
		p.resizeLocked(int64(read))
		p.chargeLocked(int64(outgoing))
	})
}

// source returns the name by which the entry's upstream knows a track of the lane to the named upstream.
func (e *entry) source(name, topic string, queue int32, track int) forward.Source {
	s := forward.Source{Topic: topic, Queue: int(queue), Track: track}
	if e.scheduler.name != name {
		s.For = name
	}
	return s
}

// awaitOthers tells the watchdog that the permit waits for other batches, which are watched themselves.
func (p *permit) awaitOthers() { p.locked(func(*scheduler) { p.extension = day }) }

// start sends a batch. The caller may reuse its messages afterwards, and must call complete.
func (p *permit) start(b forward.Batch) (pending forward.Pending) {
	stallAfter := p.entry.scheduler.settings.Load().StallAfter
	if p.budget > 0 {
		p.entry.scheduler.quota.cover(p.profile, p.budget)
	}
	p.locked(func(s *scheduler) {
		p.since, p.load, p.extension = time.Now(), s.live.inFlight.bytes+s.backlog.inFlight.bytes, 0
		p.messages = len(b.Messages)
		if p.sender.Pipelined { // its own timeouts allow for slow links
			p.extension = 30*stallAfter + time.Duration(p.load)*time.Millisecond
		}
	})
	if p.sender.Pipelined {
		pending = p.sender.Start(p.ctx, b)
	} else {
		pending = p.sendWithin(stallAfter, b)
	}
	wire := p.sender.Stats().WireBytes
	p.locked(func(*scheduler) {
		p.chargeWireLocked(wire)
		p.unbufferLocked()
	})
	return pending
}

// sendWithin limits the time of a sender that is not pipelined, and so promises no timeouts.
func (p *permit) sendWithin(limit time.Duration, b forward.Batch) (r forward.Result) {
	ctx, cancel := context.WithTimeout(p.ctx, limit)
	defer cancel()
	r = p.sender.Start(ctx, b).Wait()
	if r.Err != nil && forward.Rejection(r.Err) == nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		r.Err = fmt.Errorf("%w: %w for %s", forward.ErrUnavailable, forward.ErrUnanswered, limit)
		if r.Accepted > 0 {
			r.Err = forward.ErrRestart
		}
	}
	return r
}

// complete gives the result of the batch to the scheduler. A zero Result has no effect on the
// upstream's health.
func (p *permit) complete(r forward.Result) {
	var remedies []forward.Remedy
	wire := p.sender.Stats().WireBytes
	p.locked(func(s *scheduler) {
		p.chargeWireLocked(wire)
		s.setRateLocked()
		if r.Accepted > 0 {
			if r.Err == nil {
				s.window.Update(p.load, time.Since(p.since))
			}
			s.succeededLocked(p.entry)
		}
		s.paceLocked(p, r)
		switch {
		case forward.Rejection(r.Err) != nil:
			p.entry.retry, p.entry.pauses = nil, nil
			if r.Probe { // a single rejection may have been found without the upstream
				s.endOutageLocked()
			}
		case r.Err != nil && !errors.Is(r.Err, forward.ErrRestart) && p.ctx.Err() == nil && p.reroutes == s.reroutes:
			remedies = s.failedLocked(p, r.Err)
		}
		p.since, p.extension = time.Now(), 0
		p.leaveWindowLocked()
	})
	for _, remedy := range remedies {
		p.sender.Reset(remedy)
	}
}

// release returns whatever the permit still holds.
func (p *permit) release() {
	p.cancel()
	p.locked(func(s *scheduler) {
		if p.buffered {
			p.chargeLocked(0)
		}
		p.leaveWindowLocked()
		delete(s.permits, p)
		s.enforceBudgetLocked(s.sender.Load())
	})
}

func (p *permit) unbufferLocked() {
	if p.buffered {
		p.buffered = false
		p.queue.buffered.batches--
		p.queue.buffered.bytes -= p.bytes
	}
}

func (p *permit) leaveWindowLocked() {
	if p.unbufferLocked(); p.inFlight {
		p.inFlight = false
		p.queue.inFlight.batches--
		p.queue.inFlight.bytes -= p.bytes
		if p.probe != nil {
			p.probe.probing = false
		}
	}
}
