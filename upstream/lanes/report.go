package lanes

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/clock"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/spool/segment"
)

// A snapshot is the state of a forwarder that can be read without its lock, which is held over disk I/O.
type snapshot struct {
	position
	fault    condition // zero without a local error
	blockers [2]*blocker
}

// A condition is a state with its start and its cause.
type condition struct {
	state  State
	since  time.Time
	why    string
	reason protocol.Reason // of the error that why describes, if any
}

// failedWith returns the condition that an error has caused.
func failedWith(state State, since time.Time, err error) condition {
	return condition{state, since, err.Error(), errcode.ReasonOf(err)}
}

// Reasons for the state Throttled.
const (
	whyRate        = "the rate limit is reached"
	whyReserved    = "what is left of the daily budget is kept for live data"
	whyUnpaid      = "what is left of the daily budget does not pay for the next message"
	whyOthersFirst = "other streams go first"
)

func (s State) worse(than State) bool {
	return slices.Index(States(), s) > slices.Index(States(), than)
}

func (f *forwarder) publishLocked() {
	if len(f.splits) == 0 && f.fault == nil && f.blockers == [2]*blocker{} {
		f.shown.Store(nil)
		return
	}
	s := &snapshot{position: f.position, blockers: f.blockers}
	if f.fault != nil {
		s.fault = failedWith(Stalled, f.fault.since, f.fault.err)
		if segment.NoSpace(f.fault.err) {
			s.fault.state = DiskFull
		} else if errors.Is(f.fault.err, errPoison) {
			s.fault.state = Blocked
		}
	}
	f.shown.Store(s)
}

// snapshot also works for a forwarder that has not run yet. Its cursor is nil if the spool has none.
func (f *forwarder) snapshot() (s snapshot) {
	if shown := f.shown.Load(); shown != nil {
		s = *shown
	}
	if c := cursorOf(f.queue, f.lane.upstream); c != s.cursor {
		s.position = position{cursor: c}
	}
	return s
}

// condition returns the state of the entry's client, which may have a backlog.
func (e *entry) condition(backlog bool) condition {
	s := e.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	c, stallAfter := s.conditionLocked(), s.settings.Load().StallAfter
	switch {
	case !backlog && s.outage == nil && !s.sender.Load().contact.responded:
		return condition{state: Unverified, since: s.onlineSince}
	case !backlog && s.outage == nil:
		return condition{state: Online, since: s.onlineSince}
	case !backlog: // none of its own messages is stalled
		c.state = Offline
	case s.outage == nil && e.retry != nil && !e.retry.retryAt.IsZero():
		return e.retry.condition(stallAfter)
	case s.outage == nil && e.pauses.spans(stallAfter):
		return e.pauses.condition(stallAfter)
	case e.hold != nil && e.hold.unpaid && !c.state.worse(Throttled):
		return condition{state: Throttled, since: e.hold.since, why: whyUnpaid}
	case c.state == Online && e.pauses != nil && time.Now().Before(e.quietUntil):
		return condition{state: Throttled, since: e.pauses.since, why: whyPaused}
	case c.state == Online && !e.waitingSince.IsZero() && time.Since(later(e.waitingSince, s.onlineSince)) >= stallAfter:
		return condition{state: Throttled, since: e.waitingSince, why: whyOthersFirst}
	}
	return c
}

func (s *scheduler) conditionLocked() condition {
	sender := s.sender.Load()
	switch now, contact := time.Now(), &sender.contact; {
	case s.outage != nil && (!now.Before(s.quietUntil) || s.pauses.spans(s.settings.Load().StallAfter)):
		return s.outage.condition(s.settings.Load().StallAfter)
	case now.Before(s.throttleUntil):
		return s.throttle
	case sender.Throttled != nil && sender.Throttled().After(now):
		return condition{state: Throttled, since: later(s.lastAccepted, s.onlineSince), why: whyPaced}
	case contact.err != nil:
		return failedWith(Offline, contact.failedSince, contact.err)
	case !sender.charges.stoppedAt.IsZero():
		return failedWith(Throttled, sender.charges.stoppedAt, errBudget)
	case !contact.responded:
		return condition{state: Unverified, since: s.onlineSince}
	}
	return condition{state: Online, since: s.onlineSince}
}

func (s *scheduler) status() UpstreamStatus {
	stats := s.sender.Load().Stats()
	profiles := append(slices.Collect(maps.Keys(s.settings.Load().Profiles)), DefaultProfile)
	slices.Sort(profiles)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enforceBudgetLocked(s.sender.Load())
	c := s.conditionLocked()
	used, _ := s.quota.today(s.profile)
	return UpstreamStatus{
		Name: s.name, State: c.state, Since: clock.Redate(c.since), LastError: c.why, reason: c.reason, LastAccepted: clock.Redate(s.lastAccepted),
		Profile: s.profile, Profiles: slices.Compact(profiles), RateLimit: s.limits.Rate, DailyBudget: s.limits.DailyBudget,
		Linger: s.limits.Linger, UsedToday: used, Healings: maps.Clone(s.healings), Sender: stats, Counts: s.counts,
		Verifying: s.sender.Load().contact.pending, LinkBytes: s.linkBytes,
	}
}

// overdue returns the forwarders that have been in one step for longer than limit allows, and since when.
func (s *Set) overdue(limit func(stallAfter time.Duration) time.Duration) map[*forwarder]time.Time {
	found, longest := map[*forwarder]time.Time{}, limit(0)
	for _, sched := range s.plan.Load().schedulers {
		allowed := limit(sched.settings.Load().StallAfter)
		longest = max(longest, allowed)
		sched.mu.Lock()
		for t := range sched.permits {
			if f, ok := t.entry.client.(*forwarder); ok && time.Since(t.since) > allowed+t.extension {
				found[f] = t.since
			}
		}
		sched.mu.Unlock()
	}
	for i := range s.planner.busy {
		if step := s.planner.busy[i].Load(); step != nil && time.Since(step.since) > longest {
			found[step.forwarder] = step.since
		}
	}
	return found
}

// status sums up the given forwarders of the lane.
func (l *lane) status(forwarders []*forwarder, overdue map[*forwarder]time.Time) LaneStatus {
	s := LaneStatus{Upstream: l.upstream, Topic: l.topic}
	if keys := l.set.o.Letters.Blocked(l.upstream, l.topic); keys > 0 {
		s.State, s.LastError = Blocked, fmt.Sprintf("keys behind a refused message: %d; see 'sluice dlq list'", keys)
	}
	l.mu.Lock()
	s.Counts, s.Record, s.Rate = l.counts, l.record, math.Round(l.rateLocked()*100)/100
	l.mu.Unlock()
	var idle *entry
	if r := l.route.Load(); r != nil {
		idle = &entry{scheduler: r.schedulers[0]}
		s.Linger = time.Duration(idle.scheduler.tick.linger.Load())
	}
	for _, f := range forwarders {
		shown, via, backlog := f.snapshot(), cmp.Or(f.via.Load(), idle), int64(0)
		if shown.cursor != nil {
			end := f.queue.DispatchedMax()
			backlog = shown.backlog(end)
			if backlog > 0 && via != nil && via.scheduler.tick.holds(f) {
				backlog = max(backlog-f.countLingering(end).messages, 0)
			}
		}
		if backlog > 0 {
			bytes, oldest := l.set.measure(shown.cursor, backlog)
			s.Backlog, s.BacklogBytes, s.OldestAge = s.Backlog+backlog, s.BacklogBytes+bytes, max(s.OldestAge, oldest)
		}
		if slices.ContainsFunc(f.currentBlockers(), func(b *blocker) bool { return b.refused && !b.paused }) {
			s.Record.Waiting += backlog
		}
		for _, due := range l.set.revived(l.upstream, f.queue) {
			all, bytes, oldest := l.set.o.Streams.Backlog(f.queue, due.From)
			n := due.To - due.From
			s.Backlog, s.BacklogBytes, s.OldestAge = s.Backlog+n, s.BacklogBytes+bytes/max(all, 1)*n, max(s.OldestAge, oldest)
		}
		var replayFailure *retryState
		for _, j := range l.set.replaysOf(l.upstream, f.queue) {
			backlog, s.Backlog = backlog+max(j.Left, 1), s.Backlog+max(j.Left, 1)
			replayFailure = cmp.Or(replayFailure, j.failure)
		}
		c := condition{state: Online}
		if since, stuck := overdue[f]; stuck {
			c = condition{state: Stalled, since: since, why: "no acknowledgement, and the attempt does not end"}
		} else if shown.fault.state != "" {
			c = shown.fault
		} else if via != nil {
			c = via.condition(backlog > 0)
		}
		if replayFailure != nil && !c.state.worse(Throttled) {
			c = failedWith(Offline, replayFailure.since, fmt.Errorf("cannot continue a replay: %w", replayFailure.err))
		}
		if c.state.worse(s.State) {
			s.State, s.Since, s.LastError, s.reason = c.state, clock.Redate(c.since), c.why, c.reason
		}
		if via != nil && via.scheduler.name != l.upstream {
			s.Via = via.scheduler.name
		}
	}
	return s
}

// Status describes lanes, upstreams and orphans as they are now.
func (s *Set) Status() Status {
	s.spool.CatchUp()
	lanes, plan, history := s.activeLanes(), s.plan.Load(), s.history.load()
	status := Status{Lanes: make([]LaneStatus, 0, len(lanes)), Upstreams: []UpstreamStatus{}}
	overdue, backlog := s.overdue(func(stallAfter time.Duration) time.Duration { return stallAfter }), map[string]int64{}
	for l, forwarders := range lanes {
		one := l.status(forwarders, overdue)
		if one.Backlog == 0 && !s.o.Host.HasTopic(l.topic) {
			continue
		}
		status.Lanes, backlog[l.upstream] = append(status.Lanes, one), backlog[l.upstream]+one.Backlog
	}
	slices.SortFunc(status.Lanes, byUpstreamAndTopic)
	for _, name := range slices.Sorted(maps.Keys(plan.schedulers)) {
		u := plan.schedulers[name].status()
		u.Backlog, u.TransferTo, u.Unreplayable = backlog[name], history[name].Heir, s.unreplayable(plan.schedulers[name].sender.Load().Stats().Ranges)
		if u.State == Unverified && s.o.Sidecar.Fetches(name) {
			u.State = Online
		}
		u.Waiting = plan.schedulers[name].waiting(lanes, u.Backlog)
		u.Waiting.Edges = s.waitingEdges(name)
		status.Upstreams = append(status.Upstreams, u)
	}
	status.Orphans = s.reportedOrphans(plan)
	return status
}

// StatusOf describes the lanes of some topics, sorted by upstream. Its cost does not depend on the other topics.
func (s *Set) StatusOf(topics []string) []LaneStatus {
	s.spool.CatchUp()
	overdue := s.overdue(func(stallAfter time.Duration) time.Duration { return stallAfter })
	var list []LaneStatus
	for l, forwarders := range s.lanesOf(topics) {
		list = append(list, l.status(forwarders, overdue))
	}
	slices.SortFunc(list, byUpstreamAndTopic)
	return list
}

// lanesOf is activeLanes for some topics.
func (s *Set) lanesOf(topics []string) map[*lane][]*forwarder {
	upstreams := s.plan.Load().schedulers
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addForwardersLocked()
	active := map[*lane][]*forwarder{}
	for upstream := range upstreams {
		for _, topic := range topics {
			if l := s.lanes[laneKey{upstream, topic}]; l != nil && l.route.Load() != nil {
				active[l] = l.forwarders
			}
		}
	}
	return active
}

func byUpstreamAndTopic(a, b LaneStatus) int {
	return cmp.Or(cmp.Compare(a.Upstream, b.Upstream), cmp.Compare(a.Topic, b.Topic))
}

// Progressing returns an error if a forwarder has been in one read, write or send for so long that only a
// new process will help. An upstream that is down or silent is no such case.
func (s *Set) Progressing() error {
	for f, since := range s.overdue(func(stallAfter time.Duration) time.Duration { return max(2*stallAfter, time.Minute) }) {
		return fmt.Errorf("the route of %s/%d to %s has been stuck for %s", f.queue.Topic(), f.queue.ID(), f.lane.upstream, time.Since(since).Round(time.Second))
	}
	return nil
}
