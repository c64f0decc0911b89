package lanes

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/spool"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
	"github.com/sluicemq/sluice/upstream/timestamps"
)

// maxCompression bounds the excess in the window when the messages of a queue stop shrinking.
const maxCompression = 16

// A transmission is one batch, from the scheduler's permit to send it until it is settled. It does not keep the
// messages, so a large window costs little memory. It is charged in full when it is issued, then by the bytes
// that were read, and in the end by the bytes that the sender put on the wire.
type transmission struct {
	ctx      context.Context // ends with the sender, or when the batch is aborted
	cancel   context.CancelFunc
	entry    *entry
	sender   *sender
	limit    spool.Limit
	granted  int  // limit.Bytes, before a batch that looks ahead raises it
	live     bool // it is for live data
	serial   bool // see entry
	profile  string
	budget   int64 // daily, of that profile
	reroutes int64 // of the scheduler when it was issued; a failure from before a fail-over says nothing about the new master

	// Guarded by the scheduler's lock.
	queue       *fairQueue
	flow        *flow
	probe       *outage // whose end it is to find
	shared      bool    // it is charged to the fresh share
	bytes       int64   // of records
	unsent      int64   // bytes that only take memory, because the batch looks ahead or is sparse
	messages    int     // that were given to the sender
	compression float64 // expected until it is sent
	charged     int64   // to rate and budget, as an estimate
	owes        bool    // it is charged to the debt of its priority; see debts.go
	prepaid     bool
	apart       int // see forward.Batch.Apart
	buffered    bool
	inFlight    bool
	load        int64         // bytes in flight when it was sent, its own included
	sentAt      time.Time     // of the first request
	sendTime    time.Duration // from then until the sender was free for the next batch
	since       time.Time     // start of the current step
	extension   time.Duration // time that the step may take beyond the usual limit

	window *forward.Window // replaces the scheduler's, and has the same lock; see independent.go

	corrections timestamps.View
	refusal     *refusal   // nil unless its first message is held
	shrinks     bool       // see forward.Batch
	unprepared  error      // why the batch must not be sent; see scheduler.run
	owner       *scheduler // whose ledger has the delivery state of the batch; see chooseLedger

	// Only for a forwarder.
	span
	route   *route
	policy  *streams.Policy
	barrier int64 // of the queue when the batch was read

	fates       []fate  // of the messages from span.from on
	superseded  []int32 // record sizes of those with that fate
	outgoing    int     // number of those that are sent
	maxOutgoing int     // that one round trip carries, or 0; see forward.Features.BatchLimit and cutToRound
	full        bool    // the permit's limit has left messages for the next batch
	backlog     bool    // see forward.Batch
	sparse      bool    // its sweep skips messages; see readLimit
	looksAhead  bool    // see forward.Batch
	borrowed    int64   // offset of a distant message of the other track, or 0; see addDistant

	previous *transmission // of the track, if it was in flight when this one began; nil once it is settled
	settled  chan struct{}
	cutShort bool // not all messages were settled; valid once settled is closed
}

func (s *scheduler) issueLocked(e *entry, live bool, size int64) *transmission {
	t := &transmission{
		entry: e, owner: s, sender: s.sender.Load(), limit: s.settings.Load().Limit, live: live, profile: s.profile, budget: s.limits.DailyBudget,
		queue: &s.backlog, flow: e.backlog.flow, buffered: true, inFlight: true, since: time.Now(), reroutes: s.reroutes, serial: e.serial,
	}
	if live {
		t.queue, t.flow = &s.live, e.live.flow
	}
	part := s.window.BatchBytes()
	if t.serial {
		part = max(part, s.window.SerialBytes()/int64(t.queue.inFlight+t.queue.waiting(t.flow.priority)))
	}
	t.window = e.ownWindowLocked()
	if t.window != nil {
		part = t.window.SerialBytes()
	}
	// The first batch of a queue is small in case it does not shrink, but is expected to shrink as the others do.
	t.compression = cmp.Or(e.compression, s.compression, 1)
	size = min(size, int64(float64(part)*cmp.Or(e.compression, min(t.compression, 2))))
	t.limit.Bytes = min(t.limit.Bytes, int(size))
	t.granted = t.limit.Bytes
	t.queue.inFlight++
	t.queue.buffered++
	t.resizeLocked(size)
	t.chargeLocked(size)
	e.interrupted = e.interrupted || t.since.Sub(e.waitingSince) >= s.settings.Load().StallAfter // as for a daily budget
	e.moveLocked(nil, nil)
	s.permits[t] = struct{}{}
	s.throttleUntil = earlier(s.throttleUntil, t.since.Add(time.Second))
	return t
}

// locked runs f under the scheduler's lock and then wakes the scheduler, if an entry waits for it.
func (t *transmission) locked(f func(s *scheduler)) {
	s := t.entry.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s)
	if !s.live.empty() || !s.backlog.empty() {
		s.changed.Notify()
	}
}

func (t *transmission) resizeLocked(bytes int64) {
	before := t.wireBytes()
	t.flow.served += float64(bytes-t.bytes) / float64(t.flow.weight)
	if t.apart == 0 {
		t.queue.bufferedBytes += bytes - t.bytes
		t.entry.scheduler.pace.take(time.Now(), bytes-t.bytes)
	}
	t.bytes = bytes
	t.flow.inFlight += t.wireBytes() - before
	t.flow.preparing += t.wireBytes() - before
}

// wireBytes returns the part of the scheduler's window that the batch takes.
func (t *transmission) wireBytes() int64 {
	if t.window != nil || t.apart > 0 {
		return 0
	}
	return t.compressedBytes()
}

func (t *transmission) compressedBytes() int64 { return int64(float64(t.bytes) / t.compression) }

// headStart is how long lower priorities still keep to half the window after live data has opened its way. Otherwise
// the other half could reach the connection before its request does.
const headStart = 50 * time.Millisecond

// sending records the first request of the batch. The time before it says nothing about the link's queues.
func (t *transmission) sending() {
	t.locked(func(s *scheduler) {
		if t.sentAt.IsZero() {
			t.sentAt = time.Now()
			t.flow.preparing -= t.wireBytes()
			if t.live && t.sentAt.Sub(t.since) > headStart {
				s.openedAt, s.openedFor = t.sentAt, t.flow.priority
			}
			for _, q := range [...]*fairQueue{&s.live, &s.backlog} {
				bytes, preparing := q.bytesInFlight(math.MinInt)
				t.load += bytes - preparing
			}
		}
	})
}

// chargeLocked replaces the permit's charge to rate and budget.
func (t *transmission) chargeLocked(bytes int64) {
	s := t.entry.scheduler
	if t.profile == s.profile {
		t.chargeRateLocked(bytes - t.charged)
	}
	s.quota.add(t.profile, bytes-t.charged)
	t.charged = bytes
}

// chargeWireLocked replaces the estimate by the sender's wire bytes that no permit has been charged yet.
// Those may belong to other batches, so the fresh share keeps the estimate.
func (t *transmission) chargeWireLocked(wire uint64) {
	u := &t.sender.charges
	cost := int64(max(wire, u.wire) - u.wire)
	if u.prepaid > 0 { // the sender may or may not have counted those batches
		cost = t.charged
	}
	u.wire += uint64(cost)
	u.ahead += cost
	t.shared = false
	t.chargeLocked(cost)
	t.charged = 0
}

// prepayLocked charges the wire bytes of a long upload in advance. As an estimate they would count twice while it lasts,
// because the sender and its Link count them too.
func (t *transmission) prepayLocked(bytes int64) {
	s, u := t.entry.scheduler, &t.sender.charges
	t.prepaid = true
	u.prepaid++
	t.chargeLocked(bytes)
	t.chargeWireLocked(0)
	headers := s.billed(bytes) - bytes
	s.quota.add(t.profile, headers)
	u.ahead += headers
}

// settlePrepaidLocked ends a prepayment. The last one refunds what has been charged beyond the sender's count.
func (t *transmission) settlePrepaidLocked(wire uint64) {
	u := &t.sender.charges
	u.prepaid--
	if u.prepaid == 0 && wire < u.wire {
		excess := int64(u.wire - wire)
		t.chargeRateLocked(-excess)
		excess = min(excess, u.ahead) // the Link has counted the rest
		t.entry.scheduler.quota.add(t.profile, -excess)
		u.wire, u.ahead = wire, u.ahead-excess
	}
}

// enlarge reports whether the permit may take bytes of memory and of the window. A batch has at least one message, which
// can be far larger than the size that the permit was issued for.
func (t *transmission) enlarge(bytes int) (ok bool) {
	if bytes <= t.limit.Bytes {
		return true
	}
	t.locked(func(s *scheduler) {
		t.resizeLocked(0)
		switch {
		case t.route != nil && s.cut.pause(int64(bytes)) > 0: // only a forwarder pauses
			t.entry.largeBytes = int64(bytes)
		// A probe would be issued again at once, and there is only one at a time. The other conditions must
		// be no stricter than those for a permit, for the same reason.
		case t.probe != nil, t.queue.bufferedBytes < maxBufferedBytes && s.admitsLocked(t.queue, t.flow, t.entry, 0):
			ok = true
			t.resizeLocked(int64(bytes))
		}
	})
	return ok
}

// reserve reports whether a template may add a body of this size to b. One that exceeds the permit goes alone, like a
// large message.
func (t *transmission) reserve(b *buffer, bytes int) bool {
	return b.bytes+bytes <= t.limit.Bytes || b.bytes == 0 && t.enlarge(bytes)
}

// weigh records how many bytes were read, and how many of them will be sent.
func (t *transmission) weigh(read, outgoing int) {
	t.locked(func(*scheduler) {
		probe := t.looksAhead && t.outgoing > 0
		if probe { // it sends one message
			outgoing /= t.outgoing
		}
		if (probe || t.sparse) && t.apart == 0 {
			t.unsent = int64(read - outgoing)
			t.queue.bufferedBytes += t.unsent
		}
		t.resizeLocked(int64(read) - t.unsent)
		if !t.prepaid {
			t.chargeLocked(int64(outgoing))
		}
	})
}

// awaitOthers tells the watchdog that the permit waits for other batches, which are watched themselves.
func (t *transmission) awaitOthers() { t.locked(func(*scheduler) { t.extension = day }) }

// start sends a batch. The caller may reuse its messages afterwards, and must call complete.
func (t *transmission) start(b forward.Batch) (pending forward.Pending) {
	stallAfter := t.entry.scheduler.settings.Load().StallAfter
	if t.budget > 0 {
		t.entry.scheduler.quota.cover(t.profile, t.budget)
	}
	t.locked(func(s *scheduler) {
		t.since = time.Now()
		t.messages = len(b.Messages)
		// The sender has its own timeouts, which allow for slow links.
		t.extension = 30*stallAfter + time.Duration(s.window.Bytes()+t.bytes)*time.Millisecond
	})
	b.Sending, b.Apart, b.Shrinks = t.sending, t.apart, t.shrinks
	b.Dates = &t.corrections
	if t.owner != t.entry.scheduler {
		b.Ledger = t.owner.deliveries
	}
	if t.unprepared != nil {
		pending = forward.Result{Err: t.unprepared}
	} else {
		pending = t.sender.Start(t.ctx, b)
	}
	wire, first := t.sender.Stats().WireBytes, false
	t.locked(func(s *scheduler) {
		if sent, ok := pending.(*forward.Transfer); ok && !t.sentAt.IsZero() && !sent.Partial() {
			if sent.Len() < t.messages {
				t.leaveLocked(&b, sent.Len())
			}
			first = s.compression == 0 && t.sentAt.Sub(t.since) > headStart
			s.compression = min(max(float64(t.bytes)/float64(cmp.Or(int64(sent.WireBytes), t.bytes+1)), 1), maxCompression)
			t.load = int64(float64(t.load) * min(t.compression/s.compression, 1)) // or too high an estimate would pass for a wide link
			t.flow.inFlight -= t.wireBytes()
			t.compression, t.entry.compression = s.compression, s.compression
			t.flow.inFlight += t.wireBytes()
		}
		t.sendTime = time.Since(t.sentAt)
		t.chargeWireLocked(wire)
		t.unbufferLocked()
	})
	// The first batch on a long path measures its round trip. In one write with the next ones, as in one TLS record,
	// it would arrive only with them, and the window would stay too large.
	if first {
		time.Sleep(time.Millisecond)
	}
	return pending
}

// complete gives the result of the batch to the scheduler. A zero Result has no effect on the
// upstream's health.
func (t *transmission) complete(r forward.Result) {
	var remedies []forward.Remedy
	wire := t.sender.Stats().WireBytes
	t.locked(func(s *scheduler) {
		if t.prepaid {
			t.settlePrepaidLocked(wire)
		}
		t.chargeWireLocked(wire)
		s.setRateLocked()
		// Not after a failure, or a topic that gets no responses would keep the whole window.
		t.entry.serial = r.Err == nil && t.waitedForResult()
		rejected, responded := forward.Rejection(r.Err), !t.sentAt.IsZero()
		partlyStored := rejected != nil && rejected.Final
		if responded && (partlyStored || (r.Accepted > 0 && r.Err == nil)) {
			t.updateWindowLocked()
		}
		if r.Accepted > 0 {
			s.succeededLocked(t.entry)
			s.cut.passed(t)
		}
		s.paceLocked(t, r)
		s.followExperimentLocked(t.entry, r)
		switch {
		case errors.Is(r.Err, forward.ErrUnwanted):
			t.entry.retry, t.entry.pauses = nil, nil
			if s.outage != nil && s.live.empty() && s.backlog.empty() { // no batch will end it, so verification takes over
				s.endOutageLocked()
			}
		case rejected != nil:
			t.entry.retry, t.entry.pauses = nil, nil
			if responded && t.route != nil { // a dead letter is rejected in an outage too
				s.respondsLocked()
			}
		case r.Err != nil && !errors.Is(r.Err, forward.ErrRestart) && t.ctx.Err() == nil && t.reroutes == s.reroutes:
			remedies = s.failedLocked(t, r.Err, r.Blocked)
			s.cut.failed(t)
		}
		if r.Blocked != nil {
			s.cut = slices.DeleteFunc(s.cut, t.carries) // the server has closed the connection, and not the link
			t.queue.forfeit(t.flow)
		}
		t.since, t.extension = time.Now(), 0
		t.leaveWindowLocked()
	})
	for _, remedy := range remedies {
		t.sender.Reset(remedy)
	}
}

// waitedForResult reports whether the sender was busy with the batch until it had the result, which has just come.
func (t *transmission) waitedForResult() bool {
	return !t.sentAt.IsZero() && t.sendTime > time.Since(t.sentAt)*15/16
}

// release returns whatever the permit still holds.
func (t *transmission) release() {
	t.cancel()
	t.locked(func(s *scheduler) {
		if t.buffered {
			t.chargeLocked(0)
		}
		t.leaveWindowLocked()
		delete(s.permits, t)
		if s.limits.DailyBudget > 0 { // it takes a system call for each connection
			s.enforceBudgetLocked(s.sender.Load())
		}
	})
}

func (t *transmission) unbufferLocked() {
	if t.buffered {
		t.buffered = false
		t.queue.buffered--
		t.queue.bufferedBytes -= t.bytes + t.unsent
	}
}

func (t *transmission) leaveWindowLocked() {
	t.unbufferLocked()
	if t.inFlight {
		t.inFlight = false
		t.queue.inFlight--
		t.flow.inFlight -= t.wireBytes()
		if t.sentAt.IsZero() {
			t.flow.preparing -= t.wireBytes()
		}
		if t.apart > 0 {
			t.freeConnectionLocked()
		} else if t.probe != nil {
			t.probe.probing = false
		}
	}
}
