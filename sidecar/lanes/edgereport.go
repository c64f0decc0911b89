package lanes

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/version"
	"github.com/sluicemq/sluice/sidecar/streams"
)

// firstReport gives the lanes time to reach their upstream after a start.
const firstReport = 2 * time.Second

// sendReports tells the upstream how this edge is doing, until the sender is retired. A report needs no permit,
// so a backlog cannot delay it, and its outcome says nothing about the upstream's health. It is charged to rate
// and budget like a batch, and fleet.Link keeps its share of both small.
func (s *Set) sendReports(sched *scheduler, sender *sender) {
	to, ok := sender.Sender.(fleet.Sender)
	if !ok || s.o.Losses == nil {
		return
	}
	for sleep(sender.life, firstReport); sender.life.Err() == nil; {
		sleep(sender.life, s.sendReport(sched, sender, to))
	}
}

// sendReport sends one report if the budget allows it, and returns the time until the next.
func (s *Set) sendReport(sched *scheduler, sender *sender, to fleet.Sender) time.Duration {
	sched.mu.Lock()
	profile, link := sched.profile, fleet.Link(sched.limits)
	left, _, _ := sched.allowanceLocked()
	sched.mu.Unlock()
	topics := s.reportTopics(sched)
	if left <= 0 || len(topics) == 0 {
		return fleet.MinInterval
	}
	figures := s.figures()
	figures.BudgetLow = left < link.DailyBudget/10
	bytes := to.SendReport(sender.life, figures, link, topics)
	if bytes == 0 { // the lookups of a failed attempt use the link too
		return link.Interval(fleet.UsualBytes)
	}
	sched.chargeReport(profile, link.DailyBudget, int64(bytes))
	return link.Interval(bytes)
}

func (s *scheduler) chargeReport(profile string, budget, bytes int64) {
	s.mu.Lock()
	if profile == s.profile {
		s.rate.take(time.Now(), bytes)
	}
	s.quota.add(profile, bytes)
	s.mu.Unlock()
	if budget > 0 {
		s.quota.cover(profile, budget)
	}
}

// figures sums up all lanes, as the sidecar's status does.
func (s *Set) figures() fleet.Figures {
	f, worst := fleet.Figures{Version: version.Get().Version}, Online
	overdue := s.overdue(func(stallAfter time.Duration) time.Duration { return stallAfter })
	for l, forwarders := range s.activeLanes() {
		status := l.status(forwarders, overdue)
		f.Backlog, f.OldestAge = f.Backlog+status.Backlog, max(f.OldestAge, status.OldestAge)
		if status.State.worse(worst) {
			worst = status.State
		}
	}
	f.Forwarding = string(worst)
	f.Gaps, f.DeadLetters = s.o.Losses()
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
		if r := l.route.Load(); r != nil && r.err == nil && !implicit(l.topic) && leadsThere(r.rule) {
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
		if name, err := r.nameOf(r.Topics[i]); err == nil && !slices.Contains(topics, name) {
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
