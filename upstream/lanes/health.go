package lanes

import (
	"cmp"
	"errors"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
)

// The recovery steps, as the status names them.
const (
	healReconnect = "reconnect"
	healFailover  = "failover"
	healResolve   = "resolve"
	healRestart   = "restart"
)

const (
	// witnesses is the number of queues, and of topics, that must fail before the whole upstream is
	// taken to be down. Until then an entry that has not failed yet need not wait for the back-off.
	witnesses = 16
	// trialPause separates the trials of dead letters during an outage.
	trialPause = 30 * time.Second
	// maxRetryAfter bounds the pause that an upstream can ask for.
	maxRetryAfter = time.Hour
)

// failureState is what a scheduler knows about the failures of its upstream.
type failureState struct {
	outage        *outage             // nil while the upstream acknowledges
	resting       map[*entry]struct{} // entries in a back-off of their own
	quietUntil    time.Time           // as the upstream has asked
	pauses        *retryState         // requests for a pause since the last acknowledgement
	pace          pace
	onlineSince   time.Time
	lastAccepted  time.Time
	acceptedTopic string // of the first acknowledged batch
	successes     int64
	reroutes      int64 // fail-overs of the receiver
	healings      map[string]int64
}

func newFailureState() failureState {
	return failureState{
		resting: map[*entry]struct{}{}, onlineSince: time.Now(),
		healings: map[string]int64{healReconnect: 0, healFailover: 0, healResolve: 0, healRestart: 0},
	}
}

// retryState tracks consecutive failures and the time of the next attempt.
type retryState struct {
	failures int
	since    time.Time // start of the first attempt
	failedAt time.Time
	retryAt  time.Time
	err      error // the last one
	reroutes int64 // of the scheduler, at the last failure; a fail-over since then ends the back-off

	// Only for an entry.
	successes int64   // of the scheduler, at the last failure
	failedIn  *outage // the last outage in which it failed
}

func (r *retryState) add(began time.Time, err error) {
	if r.failures == 0 {
		r.since = began
	}
	r.failures, r.failedAt, r.err = r.failures+1, time.Now(), err
}

// with is add for a state that is nil until its first failure.
func (r *retryState) with(began time.Time, err error) *retryState {
	if r == nil {
		r = new(retryState)
	}
	r.add(began, err)
	return r
}

// spans reports whether the first and the last failure are d apart, so one long pause is no stall. r may be nil.
func (r *retryState) spans(d time.Duration) bool { return r != nil && r.failedAt.Sub(r.since) >= d }

func (r *retryState) condition(stallAfter time.Duration) condition {
	if errors.Is(r.err, forward.ErrUnanswered) && time.Since(r.since) >= stallAfter || forward.RetryAfter(r.err) > 0 {
		return failedWith(Stalled, r.since, r.err)
	}
	return failedWith(Offline, r.since, r.err)
}

// An outage lasts from a failure to the next acknowledgement. Meanwhile one small batch at a time probes
// the upstream.
type outage struct {
	retryState
	probing   bool
	urged     bool            // some queued entry may have entry.urged set
	queues    int             // that have failed
	topics    map[string]bool // of those queues, up to witnesses
	untriedAt time.Time       // retryAt for entries that may succeed where the others have failed
	step      int             // the next recovery step
	stepsFrom time.Time       // start of this series of steps
	trialAt   time.Time       // of the next dead letter, which takes no turn from the queues

	// An experiment goes on without a pause, so the next batch is reserved for its entry.
	reservedFor   *entry
	reservedUntil time.Time
}

// down reports whether the upstream is in an outage.
func (s *scheduler) down() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outage != nil
}

// retryAtLocked returns when r allows e its next attempt. A client that has failed over returns at most
// once in FailoverAfter, because an attempt that gets no response holds it up for a whole timeout.
func (s *scheduler) retryAtLocked(r *retryState, e *entry) time.Time {
	if r.reroutes != s.reroutes {
		return time.Time{}
	}
	if e.fallback && !r.retryAt.IsZero() {
		return later(r.retryAt, r.failedAt.Add(s.settings.Load().FailoverAfter))
	}
	return r.retryAt
}

// probeAtLocked returns when e may probe during an outage.
func (s *scheduler) probeAtLocked(e *entry) time.Time {
	o := s.outage
	at := s.retryAtLocked(&o.retryState, e)
	if e == o.reservedFor {
		return time.Time{}
	}
	if e.trial {
		return later(o.trialAt, o.reservedUntil)
	}
	untried := e.retry == nil || e.retry.failedIn != o
	if untried && !e.fallback && (o.queues < witnesses || len(o.topics) < witnesses && !o.topics[e.topic]) {
		at = earlier(at, o.untriedAt)
	}
	if e.urged {
		at = time.Time{}
	}
	return later(at, o.reservedUntil)
}

// nextProbeLocked gives the probe to the entry whose turn is the earliest among those that are due.
func (s *scheduler) nextProbeLocked(now time.Time) (*transmission, time.Duration) {
	o := s.outage
	if o.probing {
		return nil, wake.Forever
	}
	if wait := max(o.retryAt.Sub(now), 0); wait > 0 && len(o.topics) >= witnesses && o.reservedFor == nil && !o.urged {
		return nil, wait
	}
	var best *entry
	wait := wake.Forever
	o.urged = false
	for _, q := range [...]*fairQueue{&s.live, &s.backlog} {
		for e := range q.entries {
			o.urged = o.urged || e.urged
			if early := s.probeAtLocked(e).Sub(now); early > 0 {
				wait = min(wait, early)
			} else if best == nil || o.turn(e).Before(o.turn(best)) {
				best = e
			}
		}
	}
	if best == nil {
		return nil, wait
	}
	if wait = s.rateWaitLocked(now, cmp.Or(best.live.flow, best.backlog.flow).priority); wait > 0 {
		return nil, wait
	}
	t := s.issueLocked(best, best.live.flow != nil, forward.ProbeBytes)
	t.probe, o.probing = o, true
	if best.trial {
		o.trialAt = now.Add(trialPause)
	}
	if best.fallback {
		t.limit.Messages = 1 // without a response it may end up at both upstreams
	}
	return t, 0
}

// turn orders the entries of an outage. The most likely to end it have new messages behind a refused one that had nothing left
// to try. While it is new, so are all whose first message has not been refused for long.
func (o *outage) turn(e *entry) time.Time {
	const advantage, recently = 10 * time.Minute, 2 * time.Minute
	refusedAgain := e.longRefused && e.failedAt.After(o.since)
	promising := !refusedAgain && time.Since(o.since) < recently
	if f, ok := e.client.(*forwarder); ok && e.triedTo > 0 {
		promising = f.queue.DispatchedMax() > e.triedTo
	}
	if promising {
		return e.failedAt.Add(-advantage)
	}
	return e.failedAt
}

func (s *scheduler) succeededLocked(e *entry) {
	s.successes, s.lastAccepted, e.retry = s.successes+1, time.Now(), nil
	s.pauses, e.pauses, e.failedAt = nil, nil, time.Time{}
	s.acceptedTopic = cmp.Or(s.acceptedTopic, e.topic)
	s.respondsLocked()
}

// respondsLocked follows a response that only a working upstream gives.
func (s *scheduler) respondsLocked() {
	contact := &s.sender.Load().contact
	contact.responded = true
	contact.recordLocked(nil)
	s.endOutageLocked()
}

func (s *scheduler) endOutageLocked() {
	if o := s.outage; o != nil {
		s.log.Info("forwarding has resumed", "after", time.Since(o.since).Round(time.Millisecond))
		s.outage, s.onlineSince = nil, time.Now()
		s.retryNowLocked()
		s.sender.Load().contact.resumeLocked()
	}
}

// followExperimentLocked applies what the result of a batch says about a refused message.
func (s *scheduler) followExperimentLocked(e *entry, r forward.Result) {
	const reservation = time.Second      // in case the entry does not return
	if r.Err != nil && r.Accepted == 0 { // also in an experiment, or its repeats would take every probe of an outage
		e.failedAt = time.Now()
	}
	if r.Blocked != nil { // a refusal is a response too
		s.sender.Load().contact.responded = true
	}
	if r.Probed != nil && r.Probed.Stored {
		s.succeededLocked(e)
	} else if r.Probed != nil && r.Probed.Passed {
		s.respondsLocked()
	}
	if o := s.outage; o != nil && r.Lookahead != nil {
		o.reservedFor, o.reservedUntil = e, later(time.Now(), s.quietUntil).Add(reservation)
	} else if o != nil && o.reservedFor == e {
		o.reservedFor, o.reservedUntil = nil, time.Time{}
	}
	e.triedTo, e.urged = 0, r.Blocked == nil && errors.Is(r.Err, forward.ErrNextTrial)
	e.longRefused = r.Blocked != nil && !r.Blocked.OthersPass && time.Since(r.Blocked.Since) > time.Minute
	if r.Blocked == nil {
		return
	}
	if f, ok := e.client.(*forwarder); ok && r.Blocked.Exhausted {
		e.triedTo = f.queue.DispatchedMax()
	}
	e.restUntil = time.Now().Add(r.Blocked.Pause)
	if r.Blocked.OthersPass {
		e.retry = nil
	}
}

// failedLocked decides whether a failure concerns one entry or the whole upstream, and returns the
// remedies to apply to the sender. blocked may be nil.
func (s *scheduler) failedLocked(t *transmission, err error, blocked *forward.Blockage) []forward.Remedy {
	e, u, now := t.entry, s.settings.Load(), time.Now()
	if forward.RetryAfter(err) > 0 {
		s.pauses, e.pauses = s.pauses.with(now, err), e.pauses.with(now, err)
		if !s.pauses.spans(u.StallAfter) { // an upstream that only asks for pauses, as with a full disk, is down
			return nil
		}
	}
	backOff := func(r *retryState) time.Duration {
		if blocked != nil { // a message that has waited long must not slow the other queues in a new outage
			return min(blocked.Pause, now.Sub(r.since)/2) + u.Backoff.Delay(0)
		}
		return u.Backoff.Delay(r.failures - 1)
	}
	othersSucceed := s.outage == nil && e.retry != nil && s.successes > e.retry.successes
	e.retry = e.retry.with(t.since, err)
	e.retry.reroutes = s.reroutes
	if e.retry.successes = s.successes; othersSucceed {
		e.retry.retryAt = now.Add(backOff(e.retry))
		return nil
	}
	if s.outage == nil {
		s.log.Warn("cannot forward to the upstream; retrying", "err", err)
		s.outage, s.window = &outage{stepsFrom: t.since, topics: map[string]bool{}}, forward.Window{}
		s.wakeAllLocked()
	}
	o := s.outage
	if e.retry.failedIn != o {
		e.retry.failedIn = o
		o.queues++
	}
	if len(o.topics) < witnesses {
		o.topics[e.topic] = true
	}
	o.untriedAt = now.Add(u.Backoff.Delay(0))
	if o.failures > 0 && (t.probe != o || t.since.Before(o.retryAt)) { // it was in flight already, or an untried entry
		return nil
	}
	o.add(t.since, err)
	o.reroutes = s.reroutes
	// The time that the attempt took counts towards the wait, or timeouts would delay the recovery.
	o.retryAt = later(t.since.Add(backOff(&o.retryState)), o.untriedAt)
	return s.escalateLocked(o, u)
}

// escalateLocked takes the next recovery step if it is due. Failover is each client's own decision.
func (s *scheduler) escalateLocked(o *outage, u *Upstream) (remedies []forward.Remedy) {
	var step string
	switch lasted := time.Since(o.stepsFrom); {
	case forward.Forbidden(o.err), errcode.ReasonOf(o.err) == errcode.ShortOfSpace:
		return nil // the connections work, and the core needs them to call the edge
	case o.step == 0 && (lasted >= u.FailoverAfter/2 || errors.Is(o.err, forward.ErrUnanswered) && o.failures > 1):
		o.step, step, remedies = 1, healReconnect, []forward.Remedy{forward.Reconnect}
	case o.step == 1 && lasted >= u.StallAfter:
		o.step, step, remedies = 2, healResolve, []forward.Remedy{forward.Resolve}
	case o.step == 2 && lasted >= 2*u.StallAfter:
		o.step, step, o.stepsFrom = 0, healRestart, time.Now()
	default:
		return nil
	}
	s.healings[step]++
	s.log.Debug("taking a recovery step", "step", step, "err", o.err)
	return remedies
}

func (s *scheduler) countFailover() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.healings[healFailover]++
}

// retryNow ends all back-offs.
func (s *scheduler) retryNow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retryEverythingLocked()
}

// retryEverythingLocked is retryNowLocked, and also ends the pauses of the Link and of verifications.
func (s *scheduler) retryEverythingLocked() {
	sender := s.sender.Load()
	if sender.Link != nil {
		sender.Link.RetryNow()
	}
	sender.contact.due.Notify()
	for e := range s.waitingLocked {
		e.urged = e.urged || e.triedTo > 0
	}
	s.retryNowLocked()
}

func (s *scheduler) retryNowLocked() {
	if o := s.outage; o != nil {
		o.failures, o.retryAt = 1, time.Time{}
	}
	for e := range s.resting {
		e.restUntil = time.Time{}
		if e.retry != nil {
			e.retry.retryAt = time.Time{}
		}
	}
	s.wakeAllLocked()
	s.changed.Notify()
}

// wakeAllLocked has all waiting clients reconsider their demand.
func (s *scheduler) wakeAllLocked() {
	for e := range s.waitingLocked {
		e.client.wake()
	}
}

// waitingLocked yields the entries that rest or are queued.
func (s *scheduler) waitingLocked(yield func(*entry) bool) {
	for e := range s.resting {
		if !yield(e) {
			return
		}
	}
	for _, q := range [...]*fairQueue{&s.live, &s.backlog, &s.paced} {
		for e := range q.entries {
			if !yield(e) {
				return
			}
		}
	}
}
