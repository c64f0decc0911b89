package lanes

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/sluicemq/sluice/internal/sched/wake"
)

var errBudget = errors.New("the daily budget is used up")

// charges are the parts of a sender's traffic that have been charged. They are guarded by scheduler.mu.
//
// Requests are charged to rate and budget when the sender takes them, so that queued ones cannot exceed either.
// If the sender has a Link, its count then replaces theirs in the budget. The rate stays with the requests: it
// protects the uplink, and a busy downlink must not stop forwarding.
type charges struct {
	due wake.Signal // wakes followLink

	wire      uint64    // of Stats.WireBytes
	link      int64     // of Link.Bytes
	ahead     int64     // bytes of requests that the Link has not counted yet
	stoppedAt time.Time // when the budget stopped the Link; zero while it runs
}

// allowanceLocked returns the bytes that the daily budget leaves for live data and for backlogs, and when
// that changes. A backlog must leave the fresh share of the day's remaining hours.
func (s *scheduler) allowanceLocked() (live, backlog int64, again time.Duration) {
	if s.limits.DailyBudget == 0 {
		return math.MaxInt64, math.MaxInt64, wake.Forever
	}
	used, left := s.quota.today(s.profile)
	hours := (left - 1).Truncate(time.Hour)
	reserved := float64(s.limits.DailyBudget) * s.settings.Load().FreshShare * hours.Hours() / day.Hours()
	live = s.limits.DailyBudget - used
	return live, live - int64(reserved), left - hours
}

// followLink charges and saves the traffic that no batch causes, and stops and resumes the sender's Link, until
// the sender is retired. It wakes for each step of the budget.
func (s *scheduler) followLink(sender *sender) {
	for sender.Link != nil && sender.life.Err() == nil {
		s.mu.Lock()
		s.enforceBudgetLocked(sender)
		profile, budget := s.profile, s.limits.DailyBudget
		used, untilTomorrow := s.quota.today(profile)
		sender.Link.SetDailyBudget(budget)
		if budget > 0 {
			sender.Link.NotifyAfter(min(budget/budgetSteps, max(budget-used, budget/budgetSteps/8)), sender.charges.due)
		}
		s.mu.Unlock()
		if budget > 0 {
			s.quota.cover(profile, budget)
		}
		wake.SleepOr(sender.life, untilTomorrow, sender.charges.due)
	}
}

// chargeLinkLocked charges what the sender's Link has counted since the last call.
func (s *scheduler) chargeLinkLocked(sender *sender) {
	if sender.Link == nil {
		return
	}
	u, total := &sender.charges, sender.Link.Bytes()
	ahead := max(u.ahead-(total-u.link), 0)
	if len(s.permits) == 0 { // the rest was never sent
		ahead = 0
	}
	s.quota.add(s.profile, total-u.link+ahead-u.ahead)
	s.linkBytes += total - u.link
	u.link, u.ahead = total, ahead
}

// enforceBudgetLocked brings the budget up to date. While that is used up it stops the sender's Link, once no batch
// waits for its acknowledgement, and a last report has told the upstream why the edge falls silent.
func (s *scheduler) enforceBudgetLocked(sender *sender) {
	if sender.Link == nil {
		return
	}
	s.chargeLinkLocked(sender)
	left, _, _ := s.allowanceLocked()
	switch stopped := !sender.charges.stoppedAt.IsZero(); {
	case !stopped && left <= 0 && len(s.permits) == 0 && sender.contact.reported:
		sender.contact.lastReportDue = true
		sender.contact.due.Notify()
	case !stopped && left <= 0 && len(s.permits) == 0:
		s.log.Warn("the daily budget is used up; disconnecting until the next day", "profile", s.profile)
		sender.charges.stoppedAt = time.Now()
		sender.Link.Stop(errBudget)
	case stopped && left > 0:
		s.log.Info("the daily budget allows traffic again", "profile", s.profile)
		sender.charges.stoppedAt = time.Time{}
		sender.Link.Resume()
		sender.contact.due.Notify()
		s.retryNowLocked()
	}
}

// followClock saves the budgets and has them looked at again whenever the clock has been set, until ctx ends.
func (s *Set) followClock(ctx context.Context) {
	var known int64
	for wake.Sleep(ctx, wake.Until(wake.IdleInterval)) {
		zero := s.spool.Clock().Read().Best.Zero
		if zero == known {
			continue
		}
		known = zero
		for _, sched := range s.plan.Load().schedulers {
			sched.reviewBudget()
		}
	}
}

func (s *scheduler) reviewBudget() {
	s.mu.Lock()
	limited := s.limits.DailyBudget > 0
	if limited {
		s.setProfileLocked(s.profile)
	}
	s.mu.Unlock()
	if limited {
		s.quota.settle()
	}
}

// saveQuota saves the exact use of the budget.
func (s *scheduler) saveQuota() {
	s.mu.Lock()
	s.enforceBudgetLocked(s.sender.Load())
	s.mu.Unlock()
	s.quota.settle()
}
