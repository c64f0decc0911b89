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
	prepaid   int       // batches in flight; see transmission.prepayLocked
	stoppedAt time.Time // when the budget stopped the Link; zero while it runs
}

// An allowance has the bytes that the daily budget leaves.
type allowance struct {
	live    int64
	backlog int64         // leaves the fresh share of the day's remaining hours
	bulk    int64         // for priorities below 0; leaves that of the current hour too
	again   time.Duration // until that changes
}

func (a allowance) of(priority int, live bool) int64 {
	switch {
	case priority < 0:
		return a.bulk
	case live:
		return a.live
	}
	return a.backlog
}

// permit returns the largest permit for a flow. It leaves most of the allowance, because a batch can cost more than its records.
func (a allowance) permit(f *flow, live bool) int64 { return a.of(f.priority, live)/4 + 1 }

func (s *scheduler) allowanceLocked() allowance {
	if s.limits.DailyBudget == 0 {
		return allowance{math.MaxInt64, math.MaxInt64, math.MaxInt64, wake.Forever}
	}
	used, left := s.quota.today(s.profile)
	hours := (left - 1).Truncate(time.Hour)
	// The headers and responses of batches in flight are not charged yet, so those batches count twice.
	live, _ := s.live.bytesInFlight(math.MinInt)
	backlog, _ := s.backlog.bytesInFlight(math.MinInt)
	rest := s.limits.DailyBudget - used
	return allowance{rest, rest - s.reservedLocked(hours), rest - s.reservedLocked(hours+time.Hour) - live - backlog, left - hours}
}

// reservedLocked returns the bytes that are kept for the live data of a time.
func (s *scheduler) reservedLocked(d time.Duration) int64 {
	return int64(float64(s.limits.DailyBudget) * s.settings.Load().FreshShare * d.Hours() / day.Hours())
}

// mostPerDayLocked returns the allowance of a priority in the last hour of a day without other traffic.
func (s *scheduler) mostPerDayLocked(priority int) int64 {
	if priority < 0 {
		return s.limits.DailyBudget - s.reservedLocked(time.Hour)
	}
	return s.limits.DailyBudget
}

// billed returns what bytes on the wire take of the budget. A Link also counts the headers of packets and of their acknowledgements.
func (s *scheduler) billed(bytes int64) int64 {
	if s.sender.Load().Link == nil {
		return bytes
	}
	return bytes + bytes/12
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
	left := s.allowanceLocked().live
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
