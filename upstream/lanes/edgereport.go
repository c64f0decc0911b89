package lanes

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/version"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/streams"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

const (
	// firstReport gives the lanes time to reach their upstream after a start.
	firstReport = 2 * time.Second
	// secondReport corrects the first one soon if they needed longer.
	secondReport = 5 * time.Second
)

// sendReport tells the upstream how this edge is doing if the budget allows it, and returns the time until the
// next report. A report needs no permit, so a backlog cannot delay it. fleet.Link keeps its share of rate and
// budget small.
func (s *Set) sendReport(sched *scheduler, sender *sender, topics []string) time.Duration {
	to := sender.Reports
	sched.mu.Lock()
	link := sched.limits.link()
	left := sched.allowanceLocked().live
	last := sender.contact.lastReportDue
	sched.mu.Unlock()
	if to == nil || s.o.Broker != nil || left <= 0 && !last || len(topics) == 0 {
		return fleet.MinInterval
	}
	figures := s.figures(sched.name)
	figures.BudgetLow = left < link.DailyBudget/10
	bytes := to.SendReport(sender.life, figures, link, topics)
	rejection := to.ReportRejection()
	sched.mu.Lock()
	sched.setRateLocked()
	sender.contact.rejection, sender.contact.rejectedTopic = rejection, topics[0]
	sender.contact.reported = sender.contact.reported || bytes > 0
	if bytes > 0 && sender.contact.interrupted {
		sender.contact.watchUntil = time.Now().Add(fleet.MinInterval)
	}
	sender.contact.interrupted, sender.contact.problems = bytes == 0, figures.Codes()
	sched.mu.Unlock()
	if bytes == 0 { // the lookups of a failed attempt use the link too
		return link.Interval(fleet.UsualBytes)
	}
	return link.Interval(bytes)
}

// awaitReport sleeps until a time or until the contact is due. Lanes and downlinks notice one by one that their upstream
// is back, so the first report after an outage may name a problem that is about to end. If one does, it returns early.
func (s *Set) awaitReport(sched *scheduler, sender *sender, at time.Time) (problemEnded bool) {
	sched.mu.Lock()
	reported, watchUntil := sender.contact.problems, earlier(sender.contact.watchUntil, at)
	sched.mu.Unlock()
	for len(reported) > 0 && time.Until(watchUntil) > secondReport {
		if wake.SleepOr(sender.life, secondReport, sender.contact.due) || sender.life.Err() != nil {
			return false
		}
		now := s.figures(sched.name)
		if slices.ContainsFunc(reported, func(code string) bool { return !slices.Contains(now.Codes(), code) }) {
			return true
		}
	}
	wake.SleepOr(sender.life, time.Until(at), sender.contact.due)
	return false
}

// sendLastReport sends the report that a used-up budget waits for, if there is one, and lets the Link stop.
func (s *Set) sendLastReport(sched *scheduler, sender *sender, topics []string) {
	sched.mu.Lock()
	due := sender.contact.lastReportDue
	sched.mu.Unlock()
	if !due {
		return
	}
	s.sendReport(sched, sender, topics)
	sched.mu.Lock()
	defer sched.mu.Unlock()
	sender.contact.reported, sender.contact.lastReportDue = false, false
	sched.enforceBudgetLocked(sender)
}

// figures sums up all lanes and the sidecar's problems for a report to an upstream.
func (s *Set) figures(to string) fleet.Figures {
	f, worst := fleet.Figures{Version: version.Get().Version, Remote: fleet.Off}, Online
	overdue := s.overdue(func(stallAfter time.Duration) time.Duration { return stallAfter })
	for l, forwarders := range s.activeLanes() {
		status := l.status(forwarders, overdue)
		f.Backlog, f.OldestAge = f.Backlog+status.Backlog, max(f.OldestAge, status.OldestAge)
		if status.State.worse(worst) {
			worst = status.State
		}
	}
	f.Forwarding, f.ClockAhead = string(worst), s.spool.Clock().Fault().Ahead
	host := s.o.Host.Report()
	f.Gaps = host.Gaps
	f.DeadLetters = host.DeadLetters
	f.Undelivered = host.Undelivered.Total
	f.Backlog += host.Undelivered.Of(undelivered.Orphaned)
	// A report that arrives was not rejected.
	f.SetProblems(slices.DeleteFunc(host.Problems, func(p health.Problem) bool { return p.Kind == reportRejected && p.Subject == to }))
	f.Commands = fleet.TakesNoCommands
	if s.o.Sidecar.TakesCommands(to) {
		f.Commands = fleet.TakesCommands
	}
	f.SetLost(s.o.Streams.Dropped())
	return f
}

// reportTopics returns topics that the edge probably has the right to send to at an upstream, the most certain
// one first. It returns none if no rule leads there.
func (s *Set) reportTopics(sched *scheduler) (topics []string) {
	const fromLanes = 4
	leadsThere := func(r *rule) bool { return r.Upstream == sched.name || slices.Contains(r.Failover, sched.name) }
	rules := s.plan.Load().rules
	if !slices.ContainsFunc(rules, leadsThere) {
		return nil
	}
	for l := range s.activeLanes() {
		if r := l.route.Load(); r != nil && r.err == nil && !forward.Implicit(l.topic) && leadsThere(r.rule) {
			topics = append(topics, r.topic)
			slices.SortFunc(topics, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
			topics = topics[:min(len(topics), fromLanes)]
		}
	}
	for _, r := range rules {
		i := slices.IndexFunc(r.Topics, func(pattern string) bool { return !strings.ContainsAny(pattern, `*?[\`) })
		if i < 0 || !leadsThere(r) {
			continue
		}
		if name, err := r.NameOf(r.Topics[i]); err == nil && !slices.Contains(topics, name) {
			topics = append(topics, name)
		}
	}
	sched.mu.Lock()
	defer sched.mu.Unlock()
	if sched.acceptedTopic != "" {
		topics = slices.Insert(topics, 0, sched.acceptedTopic)
	}
	return append(topics, streams.GapTopic)
}
