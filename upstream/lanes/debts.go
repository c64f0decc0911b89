package lanes

import (
	"math"
	"time"
)

// debts keep higher priorities from waiting until the rate has paid for a large message. Each is a copy of the scheduler's bucket
// that has been charged with such messages too. Only its own and lower priorities wait for it. The key is the priority.
type debts map[int]*bucket

// exceedsRate reports whether a message takes more than a second of the rate, and so gets a debt. The scheduler is locked.
func (s *scheduler) exceedsRate(bytes int64) bool { return s.limits.Rate > 0 && bytes > s.limits.Rate }

func (all debts) open(priority int, rate bucket) {
	if all[priority] == nil {
		all[priority] = &rate
	}
}

// wait returns the time until the debts of at least the given priority are paid.
func (all debts) wait(now time.Time, priority int) (wait time.Duration) {
	for p, debt := range all {
		if p >= priority {
			wait = max(wait, debt.wait(now))
		}
	}
	return wait
}

// rateWaitLocked returns how long the rate holds back a priority.
func (s *scheduler) rateWaitLocked(now time.Time, priority int) time.Duration {
	for p, debt := range s.debts {
		if debt.wait(now) == 0 { // the time that has paid it earns no burst
			s.rate.take(now, 0)
			s.rate.tokens = min(s.rate.tokens, debt.tokens)
			delete(s.debts, p)
		}
	}
	return max(s.rate.wait(now), s.debts.wait(now, priority))
}

// chargeRateLocked charges bytes to the buckets that the batch counts for.
func (t *transmission) chargeRateLocked(bytes int64) {
	s, now, highest := t.entry.scheduler, time.Now(), math.MaxInt
	if t.owes {
		highest = t.flow.priority
	} else {
		s.rate.take(now, bytes)
	}
	if t.shared && !t.owes {
		s.share.take(now, bytes)
	}
	for p, debt := range s.debts {
		if p <= highest {
			debt.take(now, bytes)
		}
	}
}
