package lanes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/spool"
)

// maxCompression bounds the excess in the window when the messages of a queue stop shrinking.
const maxCompression = 16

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
	from     int64 // offset of the first message
	budget   int64 // daily, of that profile
	reroutes int64 // of the scheduler when it was issued; a failure from before a fail-over says nothing about the new master

	// Guarded by the scheduler's lock.
	queue       *fairQueue
	flow        *flow
	probe       *outage // whose end it is to find
	shared      bool    // it is charged to the fresh share
	bytes       int64   // of records
	messages    int     // that were given to the sender
	compression float64 // expected
	charged     int64   // to rate and budget, as an estimate
	buffered    bool
	inFlight    bool
	load        int64         // bytes in flight when it was sent, its own included
	sentAt      time.Time     // of the first request
	since       time.Time     // start of the current step
	extension   time.Duration // time that the step may take beyond the usual limit
}

func (s *scheduler) issueLocked(e *entry, live bool, size int64) *permit {
	p := &permit{
		entry: e, sender: s.sender.Load(), limit: s.settings.Load().Limit, live: live, profile: s.profile, budget: s.limits.DailyBudget,
		queue: &s.backlog, flow: e.backlog.flow, buffered: true, inFlight: true, since: time.Now(), reroutes: s.reroutes,
	}
	if live {
		p.queue, p.flow = &s.live, e.live.flow
	}
	// The first batch of a queue is small in case it does not shrink, but is expected to shrink as the others do.
	p.compression = cmp.Or(e.compression, s.compression, 1)
	size = min(size, int64(float64(s.window.BatchBytes())*cmp.Or(e.compression, min(p.compression, 2))))
	p.limit.Bytes = min(p.limit.Bytes, int(size))
	p.queue.inFlight++
	p.queue.buffered++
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
	before := p.wireBytes()
	p.queue.bufferedBytes += bytes - p.bytes
	p.flow.served += float64(bytes-p.bytes) / float64(p.flow.weight)
	p.entry.scheduler.pace.take(time.Now(), bytes-p.bytes)
	p.bytes = bytes
	p.flow.inFlight += p.wireBytes() - before
	p.flow.preparing += p.wireBytes() - before
}

// wireBytes returns the part of the window that the batch takes.
func (p *permit) wireBytes() int64 { return int64(float64(p.bytes) / p.compression) }

// sending records the first request of the batch. The time before it says nothing about the link's queues.
func (p *permit) sending() {
	p.locked(func(s *scheduler) {
		if p.sentAt.IsZero() {
			p.sentAt = time.Now()
			p.flow.preparing -= p.wireBytes()
			for _, q := range [...]*fairQueue{&s.live, &s.backlog} {
				bytes, preparing := q.bytesInFlight(math.MinInt)
				p.load += bytes - preparing
			}
		}
	})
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

// enlarge reports whether the permit may take bytes of memory and of the window. A batch has at least one message, which
// can be far larger than the size that the permit was issued for.
func (p *permit) enlarge(bytes int) (ok bool) {
	if bytes <= p.limit.Bytes {
		return true
	}
	p.locked(func(s *scheduler) {
		p.resizeLocked(0)
		switch {
		case s.cut.pause(int64(bytes)) > 0:
			p.entry.largeBytes = int64(bytes)
		// A probe would be issued again at once, and there is only one at a time. The other conditions must
		// be no stricter than those for a permit, for the same reason.
		case p.probe != nil, p.queue.bufferedBytes < maxBufferedBytes && s.admitsLocked(p.queue, p.flow, p.entry, 0):
			ok = true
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
		p.since, p.extension = time.Now(), 0
		p.messages = len(b.Messages)
		if p.sender.Pipelined { // its own timeouts allow for slow links
			p.extension = 30*stallAfter + time.Duration(s.window.Bytes()+p.bytes)*time.Millisecond
		}
	})
	b.Sending = p.sending
	if p.sender.Pipelined {
		pending = p.sender.Start(p.ctx, b)
	} else {
		pending = p.sendWithin(stallAfter, b)
	}
	wire := p.sender.Stats().WireBytes
	p.locked(func(s *scheduler) {
		if t, ok := pending.(*forward.Transfer); ok && !p.sentAt.IsZero() {
			s.compression = min(max(float64(p.bytes)/float64(cmp.Or(int64(t.WireBytes), p.bytes+1)), 1), maxCompression)
			p.entry.compression = s.compression
		}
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
			if r.Err == nil && !p.sentAt.IsZero() {
				actual := min(p.compression/max(p.entry.compression, 1), 1) // or too high an estimate would pass for a wide link
				s.window.Update(int64(actual*float64(p.wireBytes())), int64(actual*float64(p.load)), time.Since(p.sentAt))
			}
			s.succeededLocked(p.entry)
			s.cut.passed(p)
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
			s.cut.failed(p)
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
		p.queue.buffered--
		p.queue.bufferedBytes -= p.bytes
	}
}

func (p *permit) leaveWindowLocked() {
	if p.unbufferLocked(); p.inFlight {
		p.inFlight = false
		p.queue.inFlight--
		p.flow.inFlight -= p.wireBytes()
		if p.sentAt.IsZero() {
			p.flow.preparing -= p.wireBytes()
		}
		if p.probe != nil {
			p.probe.probing = false
		}
	}
}
