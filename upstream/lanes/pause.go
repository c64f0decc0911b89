package lanes

import (
	"errors"
	"slices"
	"time"
)

// drainPeriod is how long an operator's action waits for batches in flight before it aborts them.
const drainPeriod = 5 * time.Second

// pause stops forwarders and waits until they have no batch in flight. resume restarts them from their
// cursors, and must be called even if there is an error. The caller holds operating.
func (s *Set) pause(forwarders []*forwarder) (resume func(), err error) {
	err = s.quiesce(forwarders)
	return func() {
		for _, f := range forwarders {
			f.lock()
			f.interrupted.Store(true)
			f.paused, f.notBefore, f.restarts, f.fault = false, time.Time{}, 0, nil
			if f.idleLocked() {
				f.resetLocked()
			}
			f.unlock()
			f.wake()
		}
	}, err
}

// quiesce marks forwarders as paused, and waits until they have no batch in flight.
func (s *Set) quiesce(forwarders []*forwarder) (err error) {
	paused := make(map[client]bool, len(forwarders))
	for _, f := range forwarders {
		f.lock()
		f.paused, paused[f] = true, true
		f.entries.withdraw()
		f.unlock()
	}
	if !awaitIdle(forwarders) {
		for _, sched := range s.plan.Load().schedulers {
			sched.cancelBatches(func(c client) bool { return paused[c] })
		}
		if !awaitIdle(forwarders) {
			err = errors.New("a batch in flight does not end; try again")
		}
	}
	return err
}

// suspendReplaced stops the schedulers whose senders are not among upstreams, and waits up to drainPeriod
// for their batches. Another receiver would not recognize those if they were sent again.
func suspendReplaced(old *plan, upstreams map[string]Upstream) (resume func()) {
	var replaced []*scheduler
	for name, sched := range old.schedulers {
		if sched.sender.Load().Sender != upstreams[name].Sender {
			sched.setSuspended(true)
			replaced = append(replaced, sched)
		}
	}
	deadline := time.Now().Add(drainPeriod)
	for slices.ContainsFunc(replaced, (*scheduler).expectsAnswers) && time.Now().Before(deadline) {
		time.Sleep(10 * time.Millisecond)
	}
	return func() {
		for _, sched := range replaced {
			sched.setSuspended(false)
		}
	}
}

// awaitIdle reports whether the forwarders have become idle within drainPeriod.
func awaitIdle(forwarders []*forwarder) bool {
	busy, deadline := slices.Clone(forwarders), time.Now().Add(drainPeriod)
	for {
		busy = slices.DeleteFunc(busy, func(f *forwarder) bool {
			f.lock()
			defer f.unlock()
			return f.idleLocked()
		})
		if len(busy) == 0 || !time.Now().Before(deadline) {
			return len(busy) == 0
		}
		time.Sleep(10 * time.Millisecond)
	}
}
