package lanes

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/upstream/streams"
)

// This file finds the backlogs that cannot catch up although their upstream works.

const (
	trendInterval = 10 * time.Second
	// A backlog must fail to shrink in trendPeriods consecutive periods, so one burst is no trend. The lengths of a
	// period are in samples. The long one is for producers that send once a minute.
	trendPeriods, shortPeriod, longPeriod = 3, 3, 6
	// maxGrowing bounds the topics that the status lists for one upstream.
	maxGrowing = 3
)

// A sample counts a lane's messages at one time. Those that its stream has dropped are not in out.
type sample struct {
	at      time.Time
	in, out int64
}

// A trend describes a lane for as long as it has more to send than its upstream gets.
type trend struct {
	lane       *lane
	forwarders []*forwarder
	samples    []sample // the oldest first
	backlog    int64
	caughtUpAt time.Time // of the last sample by which the whole backlog of the one before had left
	limit      bottleneck
}

// rates returns the messages per second in a period that has ended ago samples before the newest. They are 0 if the
// trend is too short.
func (t *trend) rates(period, ago int) (in, out float64) {
	last := len(t.samples) - 1 - ago
	if last < period {
		return 0, 0
	}
	from, to := t.samples[last-period], t.samples[last]
	seconds := to.at.Sub(from.at).Seconds()
	return float64(to.in-from.in) / seconds, float64(to.out-from.out) / seconds
}

// neverGains reports whether each of the last periods has brought messages, and no fewer than have left.
func (t *trend) neverGains(period int) bool {
	for i := range trendPeriods {
		in, out := t.rates(period, i*period)
		if in <= 0 || out > in {
			return false
		}
	}
	return true
}

// growing reports whether the backlog does not shrink, and is more than a lane that keeps up has lingering or in flight.
func (t *trend) growing(linger time.Duration) bool {
	if time.Since(t.caughtUpAt) < longPeriod*trendInterval {
		return false
	}
	in, _ := t.rates(longPeriod, 0)
	return float64(t.backlog) > in*(linger+trendInterval).Seconds() && (t.neverGains(shortPeriod) || t.neverGains(longPeriod))
}

// watchTrends samples the lanes until ctx ends.
func (s *Set) watchTrends(ctx context.Context) {
	var trends map[*lane]*trend
	var dispatched int64
	for wake.Sleep(ctx, wake.Until(trendInterval)) {
		before := dispatched
		dispatched = s.spool.Dispatched()
		if dispatched == before && len(trends) == 0 {
			continue
		}
		trends = s.sampleTrends(trends)
		for name, sched := range s.plan.Load().schedulers {
			found := growingBacklogs(name, trends, time.Duration(sched.tick.linger.Load()))
			sched.growing.Store(&found)
		}
	}
}

// sampleTrends returns the trends of the lanes that are at a limit now. It continues those in old.
func (s *Set) sampleTrends(old map[*lane]*trend) map[*lane]*trend {
	trends := map[*lane]*trend{}
	for l, forwarders := range s.activeLanes() {
		backlog := backlogOf(forwarders)
		if backlog == 0 || s.sweepsSuffice(l, forwarders) {
			continue
		}
		limit := l.bottleneck(forwarders)
		if limit == (bottleneck{}) {
			continue
		}
		t, now := cmp.Or(old[l], &trend{lane: l}), l.sample(forwarders)
		if n := len(t.samples); n > 0 && now.out-t.samples[n-1].out >= t.backlog {
			t.caughtUpAt = now.at
		}
		t.forwarders, t.limit, t.backlog = forwarders, limit, backlog
		t.samples = append(t.samples[max(len(t.samples)-trendPeriods*longPeriod, 0):], now)
		trends[l] = t
	}
	return trends
}

// sweepsSuffice reports whether latest-wins leaves one message of each key to send, however long the lane's backlog is.
func (s *Set) sweepsSuffice(l *lane, forwarders []*forwarder) bool {
	unbounded := func(f *forwarder) bool { return !f.bounded.Load() && backlogOf([]*forwarder{f}) > 0 }
	return s.o.Streams.Policy(l.topic).Order == streams.LatestWins && !slices.ContainsFunc(forwarders, unbounded)
}

func (l *lane) sample(forwarders []*forwarder) sample {
	var stored int64
	for _, f := range forwarders {
		stored += f.queue.DispatchedMax()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	out := l.counts.Forwarded + l.counts.Filtered + l.counts.Expired + l.counts.Superseded + l.counts.Held + l.counts.Parked
	localOnly := l.settled - out
	return sample{at: time.Now(), in: stored - localOnly, out: out}
}

// A growingBacklog is a problem as of the last sample.
type growingBacklog struct {
	problem    health.Problem
	forwarders []*forwarder
}

// stillGrowing returns the problems of the last sample, unless an outage or a drain has ended them since.
func (s *scheduler) stillGrowing() (found health.List) {
	growing := s.growing.Load()
	if growing == nil || s.down() {
		return nil
	}
	for _, g := range *growing {
		if backlogOf(g.forwarders) > 0 {
			found = append(found, g.problem)
		}
	}
	return found
}

func backlogOf(forwarders []*forwarder) (backlog int64) {
	for _, f := range forwarders {
		shown := f.snapshot()
		if shown.cursor != nil {
			backlog += shown.backlog(f.queue.DispatchedMax())
		}
	}
	return backlog
}

// growingBacklogs returns the problems of an upstream's largest backlogs that cannot catch up. While its backlogs
// shrink in sum, a topic that lacks bandwidth only waits for its turn.
func growingBacklogs(upstream string, trends map[*lane]*trend, linger time.Duration) (found []growingBacklog) {
	var growing []*trend
	var gain float64
	for l, t := range trends {
		if l.upstream != upstream {
			continue
		}
		in, out := t.rates(longPeriod, 0)
		gain += out - in
		if t.growing(linger) {
			growing = append(growing, t)
		}
	}
	growing = slices.DeleteFunc(growing, func(t *trend) bool { return gain > 0 && !t.limit.ofQueue() })
	slices.SortFunc(growing, func(a, b *trend) int {
		return cmp.Or(cmp.Compare(b.backlog, a.backlog), cmp.Compare(a.lane.topic, b.lane.topic))
	})
	for _, t := range growing[:min(len(growing), maxGrowing)] {
		in, out := t.rates(longPeriod, 0)
		p := backlogGrowing.Problemf(upstream+"/"+t.lane.topic,
			"the backlog of %s for upstream %s cannot catch up: %.1f messages a second come in and %.1f go out, because %s",
			t.lane.topic, upstream, in, out, t.limit.cause)
		p.Fix = t.limit.fix
		found = append(found, growingBacklog{p, t.forwarders})
	}
	return found
}
