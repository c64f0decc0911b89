package lanes

import (
	"context"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A client has batches to send: a forwarder, or a replay of dead letters.
type client interface {
	// wake asks the client to enqueue itself again. It does not block.
	wake()
	// use sends one batch, or none. It runs on a goroutine of its own.
	use(ctx context.Context, t *transmission)
	// ownsQueue reports whether the client's messages are from a queue that Options.Independent names.
	ownsQueue() bool
}

// An entry is one client's state in one scheduler. All but the first three fields are guarded by the
// scheduler's lock.
type entry struct {
	scheduler *scheduler
	client    client
	topic     string // upstream

	catchUp
	live, backlog, paced slot
	claim                *flow
	waitingSince         time.Time   // zero while it is in no queue
	retry                *retryState // its own consecutive failures; nil if there are none
	pauses               *retryState // requests for a pause since its own last acknowledgement
	failedAt             time.Time   // end of its last batch, if that had an error and stored nothing
	longRefused          bool        // its first message has found no witness for a minute
	triedTo              int64       // end of its queue when a refused message had nothing left to try, or 0
	urged                bool        // it need not wait for the back-off of an outage: it is in trials, or an operator asks
	restUntil            time.Time   // see forward.Blockage.Pause
	compression          float64     // factor by which its last batch has shrunk; 0 if unknown
	largeBytes           int64       // of the message that it has last held back; see cutMessage
	hold                 *hold       // nil unless its next message waits to be admitted
	serial               bool        // the sender has waited for the result of its last batch, so its batches do not overlap
	trial                bool        // see demand
	fallback             bool        // a failover upstream serves the client meanwhile

	window     *forward.Window // nil unless it has been independent
	quietUntil time.Time       // as the upstream has asked it, if it is independent
}

// A demand says what a client has to send.
type demand struct {
	class
	live, backlog bool
	trial         bool     // see forward.Batch.Once
	fronts        [2]int64 // by track: the offset of the next message

	// For the pace of backlogs.
	unsent      int64 // see forwarder.unsent
	interrupted bool  // those are no live traffic
	overtakes   bool  // live is for the live track
	release     bool  // the entry waits for a release
}

// entries are a client's entries for the upstreams of a route, the preferred one first.
type entries []entry

func newEntries(r *route, c client) entries {
	all := make(entries, len(r.schedulers))
	for i, s := range r.schedulers {
		all[i] = entry{scheduler: s, client: c, topic: r.topic, catchUp: catchUp{interrupted: i > 0}}
	}
	return all
}

// enqueue waits at the first upstream that has not failed for longer than its FailoverAfter. It also
// waits at the ones before that, whose probes are how the client falls back. It returns when the caller
// must call it again if no permit has come by then.
func (all entries) enqueue(d demand) (again time.Duration) {
	if len(all) == 1 {
		again, _ = all[0].enqueue(d, false)
		return again
	}
	healthy, again := len(all), wake.Forever
	for i := range all {
		if grace := all[i].grace(); grace > 0 {
			healthy, again = i, grace
			break
		}
	}
	for i := range all[:min(healthy+1, len(all))] {
		wait, probing := all[i].enqueue(d, i < healthy && healthy < len(all))
		if again = min(again, wait); probing && i < healthy {
			all[i+1:].withdraw() // or the failover upstream might always win the race for the next message
			return min(again, time.Second)
		}
	}
	all[min(healthy+1, len(all)):].withdraw()
	return again
}

// withdraw leaves all queues, and reports whether the last attempt at any upstream has failed.
func (all entries) withdraw() (failing bool) {
	for i := range all {
		e := &all[i]
		e.scheduler.mu.Lock()
		if e.claim != nil {
			e.scheduler.changed.Notify()
		}
		e.placeLocked(demand{})
		delete(e.scheduler.resting, e)
		failing = failing || e.retry != nil
		e.scheduler.mu.Unlock()
	}
	return failing
}

// enqueue puts the entry into its scheduler's queues, unless it must back off for the time returned.
// due reports whether its failures, and those of the upstream, allow an attempt now.
func (e *entry) enqueue(d demand, fallback bool) (rest time.Duration, due bool) {
	s, now := e.scheduler, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.changed.Notify()
	e.fallback, e.trial = fallback, d.trial
	rest = max(s.cut.pause(e.largeBytes), e.restUntil.Sub(now), e.quietUntil.Sub(now), e.heldForLocked(d, now))
	if e.retry != nil && s.outage == nil {
		rest = max(rest, s.retryAtLocked(e.retry, e).Sub(now))
	}
	if rest > 0 {
		e.interrupted = true
		e.placeLocked(demand{})
		s.resting[e] = struct{}{}
		return rest, false
	}
	if e.urged && s.outage != nil {
		s.outage.urged = true
	}
	e.largeBytes = 0
	delete(s.resting, e)
	e.placeLocked(e.withholdLocked(d))
	return wake.Forever, !now.Before(s.quietUntil) && (s.outage == nil || !s.outage.probing && !now.Before(s.probeAtLocked(e)))
}

// placeLocked puts the entry into the queues that d names and removes it from the others.
func (e *entry) placeLocked(d demand) {
	var live, backlog, paced *flow
	if d.live {
		live = e.scheduler.live.flow(d.class)
	}
	if d.backlog {
		backlog = e.scheduler.backlog.flow(d.class)
	}
	if d.release {
		paced = e.scheduler.paced.flow(d.class)
	}
	e.paced.move(e, paced)
	e.moveLocked(live, backlog)
	if e.claim != nil {
		e.claim.claims--
	}
	if e.claim = nil; backlog != nil && e.retry == nil { // other streams do not wait for a failing one
		e.claim = backlog
		backlog.claims++
	}
}

func (e *entry) moveLocked(live, backlog *flow) {
	e.live.move(e, live)
	e.backlog.move(e, backlog)
	if live == nil && backlog == nil {
		e.waitingSince = time.Time{}
	} else if e.waitingSince.IsZero() {
		e.waitingSince = time.Now()
	}
}

// grace returns how much longer the upstream may fail for this entry before the client fails over.
func (e *entry) grace() time.Duration {
	s := e.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	since := time.Now()
	if e.retry != nil {
		since = e.retry.since
	}
	if s.outage != nil {
		since = earlier(since, s.outage.since)
	}
	return s.settings.Load().FailoverAfter - time.Since(since)
}

// open reports whether live data would get through now.
func (e *entry) open() bool {
	s, now := e.scheduler, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outage == nil && s.allowanceLocked().live > 0 && !now.Before(s.quietUntil) && (e.retry == nil || !now.Before(e.retry.retryAt))
}
