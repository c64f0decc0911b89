package lanes

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// firstRetry is the shortest pause after a failed verification.
const firstRetry = 100 * time.Millisecond

// A contact is what is known of an upstream apart from the outcome of batches, so that an idle one is not
// taken to work. It is guarded by scheduler.mu.
type contact struct {
	due  wake.Signal // wakes keepContact
	news atomic.Bool // an operator has changed something or an outage has ended, so the next report goes soon

	pending     bool  // no verification has ended, and no batch was acknowledged
	responded   bool  // the server has responded to a verification or a batch
	err         error // of the last verification; an acknowledged batch clears it
	failedSince time.Time
	successes   int64 // of the scheduler, at the last verification

	reported      bool // an edge report was sent while there was a budget left
	lastReportDue bool // the Link stops after it
	interrupted   bool // an outage has ended since the last report, or an attempt has sent none

	problems   []string  // the codes in the last report
	watchUntil time.Time // the end of one of them is reported early until then

	earlyReports *rate.Limiter // of those after outages; nil before the first

	rejection     error  // of the last edge report
	rejectedTopic string // the most certain topic of that report
}

func (c *contact) recordLocked(err error) {
	if err != nil && c.err == nil {
		c.failedSince = time.Now()
	} else if err == nil && c.err != nil {
		c.resumeLocked()
	}
	c.pending, c.err = false, err
}

// resumeLocked has a report follow an outage, because the core then looks for due roll-outs. A link or a topic that
// keeps failing gets few of these.
func (c *contact) resumeLocked() {
	if c.earlyReports == nil {
		c.earlyReports = rate.NewLimiter(rate.Every(10*time.Minute), 5)
	}
	if c.earlyReports.Allow() {
		c.interrupted = true
		c.news.Store(true)
	}
	c.due.Notify()
}

// keepContact verifies the upstream and sends edge reports to it, until the sender is retired.
func (s *Set) keepContact(sched *scheduler, sender *sender) {
	working, reportAt := time.Now(), time.Now().Add(firstReport)
	for first := true; sender.life.Err() == nil; {
		topics := s.reportTopics(sched)
		s.sendLastReport(sched, sender, topics)
		if sender.contact.news.Swap(false) && time.Until(reportAt) > firstReport {
			reportAt = time.Now().Add(firstReport)
		}
		switch {
		case sched.verify(sender, topics, s.plan.Load().rules.to(sched.name) == nil) != nil:
			wake.SleepOr(sender.life, sched.verifyPause(time.Since(working)), sender.contact.due)
			continue
		case time.Now().Before(reportAt):
			if s.awaitReport(sched, sender, reportAt) {
				reportAt = time.Now()
			}
		default:
			wait := s.sendReport(sched, sender, topics)
			if first {
				first, wait = false, secondReport
			}
			reportAt = time.Now().Add(wait)
		}
		working = time.Now()
	}
}

// verify tests the upstream, unless no rule leads there or batches show its state. spare means that it is only a failover upstream.
func (s *scheduler) verify(sender *sender, topics []string, spare bool) (err error) {
	s.mu.Lock()
	successes, outage := s.successes, s.outage
	// The routes have returned to their preferred upstreams, so no batch will end the outage.
	unused := spare && outage != nil && time.Since(outage.failedAt) > s.settings.Load().StallAfter && s.live.empty() && s.backlog.empty() && len(s.permits) == 0
	idle := unused || outage == nil && (sender.contact.pending || successes == sender.contact.successes)
	sender.contact.successes = successes
	s.mu.Unlock()
	responded := false
	if sender.Verify != nil && len(topics) > 0 && idle {
		err = sender.Verify(sender.life, topics[0])
		responded = err == nil && !sender.VerifyOnlyConnects
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sender.contact.responded = sender.contact.responded || responded
	if unused && responded && s.outage == outage {
		s.endOutageLocked()
	}
	if len(topics) == 0 {
		sender.contact.rejection = nil
	}
	if len(topics) == 0 && s.outage != nil { // its last lane is gone, so no batch would ever end the outage
		s.outage, s.onlineSince = nil, time.Now()
		s.retryNowLocked()
	}
	if !sender.charges.stoppedAt.IsZero() { // the last real result stays
		sender.contact.pending = false
	} else if s.successes == successes && sender.life.Err() == nil {
		sender.contact.recordLocked(err)
	}
	return err
}

// verifyPause returns the pause after verifications have failed for some time. It grows, faster on a metered
// link, until the attempts take no more of the link than edge reports. Each is about twice their size.
func (s *scheduler) verifyPause(failing time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limits.DailyBudget > 0 {
		failing *= 8
	}
	return min(max(failing, firstRetry), s.limits.link().Interval(2*fleet.UsualBytes))
}
