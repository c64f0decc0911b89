package lanes

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/sluicemq/sluice/spool/segment"
)

// An activity is what a lane's goroutine does.
type activity int

const (
	idle    activity = iota // it has nothing to send
	waiting                 // for a turn, or to try again
	working                 // on something that must end by itself
)

// rateTime is about how far the rate of a lane looks back.
const rateTime = 5 * time.Second

// A view is what others can see of a lane.
type view struct {
	position
	via      *ticket
	fault    trouble
	activity activity
	since    time.Time // of the activity
	moved    time.Time // when it last settled something, or had nothing to
	counts   Counts
	rate     float64 // at rated
	rated    time.Time
}

// A condition is a state with its beginning and its reason.
type condition struct {
	state State
	since time.Time
	why   string
}

func (s State) worse(than State) bool {
	return slices.Index(States(), s) > slices.Index(States(), than)
}

func (l *lane) show(a activity) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v, now := &l.shown, time.Now()
	if v.activity == idle {
		v.moved = now
	}
	v.position, v.via, v.fault, v.activity, v.since = l.position, l.via, l.fault, a, now
}

func (l *lane) count(c Counts, settled int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	v := &l.shown
	v.counts.add(c)
	if settled > 0 {
		v.rate = v.rateNow() + float64(settled)/rateTime.Seconds()
		v.moved, v.rated = time.Now(), time.Now()
	}
}

func (v *view) rateNow() float64 {
	return v.rate * math.Exp(-time.Since(v.rated).Seconds()/rateTime.Seconds())
}

// view is good also for a lane that has not begun to run; its cursor is nil if the spool has none.
func (l *lane) view() view {
	l.mu.Lock()
	v := l.shown
	l.mu.Unlock()
	if c := cursorOf(l.queue, l.name); c != v.cursor {
		v.position = position{cursor: c}
	}
	return v
}

func (c *Counts) add(d Counts) {
	*c = Counts{c.Sent + d.Sent, c.Forwarded + d.Forwarded, c.Parked + d.Parked, c.Held + d.Held,
		c.Filtered + d.Filtered, c.Superseded + d.Superseded, c.Failures + d.Failures}
}

func (k *link) count(c Counts) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.counts.add(c)
}

func (v *view) condition() condition {
	switch err := v.fault.err; {
	case segment.NoSpace(err):
		return condition{DiskFull, v.fault.since, err.Error()}
	case errors.Is(err, errPoison):
		return condition{Blocked, v.fault.since, err.Error()}
	case err != nil:
		return condition{Stalled, v.fault.since, err.Error()}
	case v.via == nil:
		return condition{state: Online}
	}
	k := v.via.link
	k.mu.Lock()
	defer k.mu.Unlock()
	c, patience := k.conditionLocked(), k.settings.Load().StallAfter
	switch {
	case v.activity == idle && k.outage == nil:
		return condition{state: Online, since: k.since}
	case v.activity == idle: // nothing of its own is stalled
		c.state = Offline
	case v.activity == working && time.Since(v.since) >= patience:
		return condition{Stalled, v.moved, "no acknowledgement, and the attempt does not end"}
	case k.outage == nil && !v.via.trouble.retryAt.IsZero():
		return v.via.trouble.condition(patience)
	case c.state == Online && time.Since(later(v.moved, k.since)) >= patience:
		return condition{Throttled, v.moved, "other streams go first"}
	}
	return c
}

func (k *link) conditionLocked() condition {
	switch now := time.Now(); {
	case k.outage != nil && !now.Before(k.quietUntil):
		return k.outage.condition(k.settings.Load().StallAfter)
	case now.Before(k.throttleUntil):
		return k.throttle
	}
	return condition{state: Online, since: k.since}
}

func (k *link) status() UpstreamStatus {
	stats := k.sender.Load().Stats()
	profiles := append(slices.Collect(maps.Keys(k.settings.Load().Profiles)), DefaultProfile)
	slices.Sort(profiles)
	k.mu.Lock()
	defer k.mu.Unlock()
	c := k.conditionLocked()
	used, _ := k.ledger.today(k.profile)
	return UpstreamStatus{
		Name: k.name, State: c.state, Since: c.since, LastError: c.why, LastAccepted: k.lastAccepted,
		Profile: k.profile, Profiles: slices.Compact(profiles), RateLimit: k.limits.Rate, DailyBudget: k.limits.DailyBudget,
		UsedToday: used, Healings: maps.Clone(k.healings), Sender: stats, Counts: k.counts,
	}
}

// addTo counts the lane into the status of its topic.
func (l *lane) addTo(s *LaneStatus) {
	v := l.view()
	if c := v.condition(); c.state.worse(s.State) {
		s.State, s.Since, s.LastError = c.state, c.since, c.why
	}
	if v.via != nil && v.via.link.name != l.name {
		s.Via = v.via.link.name
	}
	s.add(v.counts)
	s.Rate += math.Round(v.rateNow()*100) / 100
	if v.cursor == nil {
		return
	}
	if n := v.backlog(l.queue.Max()); n > 0 {
		bytes, oldest := l.set.measure(v.cursor, n)
		s.Backlog, s.BacklogBytes, s.OldestAge = s.Backlog+n, s.BacklogBytes+bytes, max(s.OldestAge, oldest)
	}
}

// Status describes lanes, upstreams and orphans as they are now.
func (s *Set) Status() Status {
	status := Status{Lanes: []LaneStatus{}, Upstreams: []UpstreamStatus{}}
	lanes, plan := s.ruled(), s.plan.Load()
	slices.SortFunc(lanes, func(a, b *lane) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.queue.Topic(), b.queue.Topic()), cmp.Compare(a.queue.ID(), b.queue.ID()))
	})
	for i, l := range lanes {
		if topic := l.queue.Topic(); i == 0 || l.name != lanes[i-1].name || topic != lanes[i-1].queue.Topic() {
			one := LaneStatus{Upstream: l.name, Topic: topic}
			if keys := s.o.Letters.Blocked(l.name, topic); keys > 0 {
				one.State, one.LastError = Blocked, fmt.Sprintf("keys behind a refused message: %d; see 'sluice dlq list'", keys)
			}
			status.Lanes = append(status.Lanes, one)
		}
		l.addTo(&status.Lanes[len(status.Lanes)-1])
	}
	backlog := map[string]int64{}
	for _, l := range status.Lanes {
		backlog[l.Upstream] += l.Backlog
	}
	for _, name := range slices.Sorted(maps.Keys(plan.links)) {
		u := plan.links[name].status()
		u.Backlog = backlog[name]
		status.Upstreams = append(status.Upstreams, u)
	}
	status.Orphans = s.orphans(func(name, topic string) bool { return !plan.rules.join(name, topic) })
	return status
}

// Progressing returns an error when a lane is wedged: it has been in one read, write or send for
// so long that only a new process will help. An upstream that is away or silent is no such case.
func (s *Set) Progressing() error {
	var patience time.Duration
	for _, k := range s.plan.Load().links {
		patience = max(patience, 2*k.settings.Load().StallAfter, time.Minute)
	}
	for _, l := range s.ruled() {
		if v := l.view(); v.activity == working && time.Since(v.since) > patience {
			return fmt.Errorf("the lane of %s/%d to %s has been stuck for %s", l.queue.Topic(), l.queue.ID(), l.name, time.Since(v.since).Round(time.Second))
		}
	}
	return nil
}
