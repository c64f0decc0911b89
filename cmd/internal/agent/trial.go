package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// An overlay is tested more strictly than a local reload, because no operator is watching: a new lane or downlink
// must work too. Only what the overlay changes is judged, so an old fault counts for nothing.
//
// One failed edge stops a running roll-out, and in a fleet some connection is always down. So the edge rolls back after each
// failed attempt, but reports a failure only when that kind of error has reached its attempt limit.

const (
	// attemptsAfterFailure is the limit for a lane or downlink that fails while its upstream responds.
	attemptsAfterFailure = 2
	// maxAttempts is the limit for all attempts together, and for an error with an unclear cause: an outage,
	// a restart or a reload in the health window.
	maxAttempts = 5
	// minDailyBytes is the approximate daily traffic of an idle connection to the core.
	minDailyBytes = 256 << 10
	// maxShownLosses is the number of losses that a rejection lists.
	maxShownLosses = 3
	// rejectionRise is how much a lane's share of dead letters must grow to count against an overlay.
	rejectionRise = 0.25
)

// An attemptError is the cause of a failed attempt.
type attemptError struct {
	error
	limit int // the number of such attempts after which the failure is final
}

func (e attemptError) Unwrap() error { return e.error }

// attemptLimit returns the number of attempts with an error like err after which the roll-out has failed.
func attemptLimit(err error) int {
	if e, ok := errors.AsType[attemptError](err); ok {
		return e.limit
	}
	return maxAttempts
}

// A trial checks one attempt: before its overlay is applied, and at the end of its health window.
type trial struct {
	process                   Process
	sidecar                   *sidecar.Sidecar
	old, next                 *configs.Config
	oldSettings, nextSettings sidecar.Settings
	changes                   configs.Changes
	baseline                  *baseline
	report                    *status.Report // at the start of this attempt
}

// A baseline is the state before the first attempt at a roll-out, whose effects a later one may still see.
type baseline struct {
	vitals reload.Vitals
	lanes  map[string]routestatus.Lane // by health.LaneSubject
}

// failed reports whether a lane was failing. One whose topic has had no message yet shares the state of its upstream.
func (b *baseline) failed(upstream, topic string) bool {
	name := health.LaneSubject(upstream, topic)
	l, existed := b.lanes[name]
	if !existed {
		return b.vitals[health.UpstreamSubject(upstream)] != nil
	}
	return b.vitals[name] != nil || l.Record.Waiting > 0 || l.Record.Failing && l.Backlog > 0
}

func (t trial) takeBaseline(ctx context.Context) *baseline {
	b := &baseline{t.sidecar.Vitals(ctx, t.affects), map[string]routestatus.Lane{}}
	for _, l := range t.report.Lanes {
		b.lanes[health.LaneSubject(l.Upstream, l.Topic)] = l
	}
	return b
}

// step returns the reload step for an order, with the checks of a trial.
func (o *Overlays) step(ctx context.Context, order fleet.Order, dryRun bool) reload.OverlayStep {
	check := func(old, next *configs.Config) (test func(context.Context) error, err error) {
		t := trial{process: o.agent.process, sidecar: o.sidecar, old: old, next: next, changes: configs.Diff(old, next), report: o.sidecar.Monitor().Report()}
		t.oldSettings, t.nextSettings = t.process.ForwardingSettings(old), t.process.ForwardingSettings(next)
		if err = t.precheck(ctx, order.AllowDrop); err != nil || dryRun || !t.changes.Touch("sidecar") {
			return nil, err
		}
		if o.baseline == nil {
			o.baseline = t.takeBaseline(ctx)
		}
		t.baseline = o.baseline
		return t.test, ctx.Err()
	}
	return reload.OverlayStep{Overlay: overlayOf(order.To, order.Text), DryRun: dryRun, Check: check}
}

// affects reports whether the overlay changes an upstream, its lanes or its downlinks.
// An outage of any other upstream does not count against the overlay.
func (t trial) affects(upstream string) bool {
	usesOf := func(c *configs.Config) configs.Sidecar {
		uses := configs.Sidecar{Downlinks: map[string]configs.Downlink{}}
		for _, l := range c.Sidecar.Lanes {
			if l.Upstream == upstream {
				uses.Lanes = append(uses.Lanes, l)
			}
		}
		maps.Copy(uses.Downlinks, c.Sidecar.Downlinks)
		maps.DeleteFunc(uses.Downlinks, func(_ string, d configs.Downlink) bool { return d.Upstream != upstream })
		return uses
	}
	return t.changes.Touch("sidecar.upstreams."+upstream) || !reflect.DeepEqual(usesOf(t.old), usesOf(t.next))
}

// precheck returns why an overlay must not be tried, or nil.
func (t trial) precheck(ctx context.Context, allowDrop bool) error {
	const secondsPerDay = 24 * 60 * 60
	next := t.next
	if fleet.Mode(next.Sidecar.Remote) != fleet.Manage {
		return fmt.Errorf("the edge has sidecar.remote: %s", next.Sidecar.Remote)
	}
	toCore := func(name string) bool { return IsCore(next.Sidecar.Upstreams[name]) }
	if !slices.ContainsFunc(next.Sidecar.Lanes, func(l configs.Lane) bool { return toCore(l.Upstream) || slices.ContainsFunc(l.Failover, toCore) }) {
		return errors.New("no route would lead to the core, so the edge would not connect to it")
	}
	for _, u := range t.report.Upstreams {
		rate, budget := t.loweredLimits(&u)
		if toCore(u.Name) && (budget > 0 && budget < minDailyBytes || rate > 0 && rate <= minDailyBytes/secondsPerDay) {
			return fmt.Errorf("the daily budget or the rate allows less than %s a day, which cuts the edge off from the core", units.Size(minDailyBytes))
		}
	}
	losses, err := t.sidecar.Foresee(ctx, t.nextSettings)
	if err == nil && len(losses) > 0 && !allowDrop {
		return fmt.Errorf("it would drop messages, which needs --allow-drop: %s", strings.Join(losses[:min(len(losses), maxShownLosses)], "; "))
	}
	return err
}

// test returns an error if the overlay may have broken something. Of several, it returns the one with the lowest attempt limit.
func (t trial) test(ctx context.Context) error {
	now := t.sidecar.Vitals(ctx, t.affects)
	if t.process.Sidecar() != t.sidecar {
		return errors.New("the host has stopped being the master")
	}
	report := t.sidecar.Monitor().Report()
	if err := cmp.Or(t.testBudgets(report), t.testStreams(report), t.testDeadLetters(report)); err != nil {
		return attemptError{err, 1}
	}
	var found error
	limits := t.suspects(now, report)
	for _, name := range slices.Sorted(maps.Keys(now)) {
		was, existed := t.baseline.vitals[name]
		failure := attemptError{fmt.Errorf("%s does not work: %w", name, now[name]), limits[name]}
		if isOutage(now[name]) && was == nil && (existed || failure.limit > 0) {
			failure.limit = maxAttempts
		}
		if now[name] != nil && failure.limit > 0 && (found == nil || failure.limit < attemptLimit(found)) {
			found = failure
		}
	}
	if attemptLimit(found) == 1 {
		return found
	}
	return cmp.Or(t.testRefusals(report), found)
}

// changesLane reports whether the overlay adds a lane, or changes what it does.
func (t trial) changesLane(l routestatus.Lane) bool {
	oldRule, _ := t.oldSettings.LaneRule(l.Upstream, l.Topic)
	nextRule, _ := t.nextSettings.LaneRule(l.Upstream, l.Topic)
	return !reflect.DeepEqual(oldRule, nextRule)
}

// suspects returns the attempt limit of each subject whose failure the overlay may have caused: the sidecar, and the lanes
// and downlinks that it changes. The other keys that it can set only slow an upstream down, or cut it off as a whole.
func (t trial) suspects(now reload.Vitals, report *status.Report) map[string]int {
	limits := map[string]int{}
	if t.baseline.vitals[health.SidecarSubject] == nil {
		limits[health.SidecarSubject] = attemptsAfterFailure
	}
	for _, l := range report.Lanes {
		name := health.LaneSubject(l.Upstream, l.Topic)
		oldRule, routed := t.oldSettings.LaneRule(l.Upstream, l.Topic)
		nextRule, _ := t.nextSettings.LaneRule(l.Upstream, l.Topic)
		switch {
		case !t.changesLane(l):
		case l.Backlog == 0 && l.State == lanes.Offline && !isOutage(now[name]): // it only shows the failure of another lane
		case isDenial(now[name]):
			// A right belongs to the topic's name at the upstream. Other lanes may show the denial of one.
			if (!routed || oldRule.Rename != nextRule.Rename) && l.Record.Failing {
				limits[name] = 1
			}
		case !routed || !t.baseline.failed(l.Upstream, l.Topic):
			limits[name] = attemptsAfterFailure
		}
	}
	for _, d := range report.Downlinks {
		name := health.DownlinkSubject(d.Upstream, d.Name)
		switch was := t.baseline.vitals[name]; {
		case reflect.DeepEqual(t.oldSettings.Downlinks[d.Name], t.nextSettings.Downlinks[d.Name]):
		case isDenial(now[name]) && !isDenial(was):
			limits[name] = 1
		case was == nil:
			limits[name] = attemptsAfterFailure
		}
	}
	return limits
}

func isDenial(err error) bool { return errcode.ReasonOf(err) == errcode.Denied }

// isOutage reports whether a subject fails because its upstream does not respond at all.
func isOutage(err error) bool { return errors.As(err, new(health.ProbeError)) }

// loweredLimits returns the rate and the budget that an upstream would get, each only if it is lower than now, and otherwise 0.
func (t trial) loweredLimits(u *routestatus.Upstream) (rate, budget int64) {
	was, is, profile := t.oldSettings.Upstreams[u.Name], t.nextSettings.Upstreams[u.Name], u.Profile
	if _, stays := is.Profiles[profile]; !stays || is.Profile != was.Profile {
		profile = is.Profile
	}
	lowered := func(from, to int64) int64 {
		if from == 0 || to < from {
			return to
		}
		return 0
	}
	from, to := was.Profiles[u.Profile], is.Profiles[profile]
	return lowered(from.Rate, to.Rate), lowered(from.DailyBudget, to.DailyBudget)
}

// testBudgets returns an error if a lower budget has stopped an upstream.
func (t trial) testBudgets(now *status.Report) error {
	for _, u := range t.report.Upstreams {
		exhausted := func(p health.Problem) bool { return p.Code == health.BudgetUsed.Code && p.Subject == u.Name }
		if _, budget := t.loweredLimits(&u); budget > 0 && slices.ContainsFunc(now.Health, exhausted) {
			return fmt.Errorf("the daily budget of %s is used up, which cuts the edge off from upstream %s", units.Size(budget), u.Name)
		}
	}
	return nil
}

// testStreams returns an error if a changed stream that was not full has rejected most of its messages, or if one blocks a downlink.
func (t trial) testStreams(now *status.Report) error {
	for _, d := range now.Downlinks {
		worked := func(was downlink.Status) bool { return was.Name == d.Name && was.State == downlink.Online }
		if d.State == downlink.Blocked && slices.ContainsFunc(t.report.Downlinks, worked) && t.changes.Touch("sidecar.streams") {
			return fmt.Errorf("downlink %s is blocked: %s", d.Name, d.LastError)
		}
	}
	before := map[string]streams.StreamStatus{}
	for _, s := range t.report.Streams {
		before[s.Name] = s
	}
	for _, s := range now.Streams {
		was := before[s.Name]
		if rejected := s.Rejected - was.Rejected; rejected > s.Accepted-was.Accepted && !was.Full && t.changes.Touch("sidecar.streams["+s.Name+"]") {
			return fmt.Errorf("stream %s has rejected most messages of its producers (%d)", s.Name, rejected)
		}
	}
	return nil
}

// testDeadLetters returns an error if a changed lane has turned most of its messages into dead letters, and clearly more than before.
func (t trial) testDeadLetters(now *status.Report) error {
	for _, l := range now.Lanes {
		is, was := l.Record, t.baseline.lanes[health.LaneSubject(l.Upstream, l.Topic)].Record
		share := float64(is.Parked) / float64(max(is.Parked+is.Forwarded, 1))
		if is.Parked > is.Forwarded && share > was.Rejected()+rejectionRise && t.changesLane(l) {
			return fmt.Errorf("upstream %s has rejected most messages of %s (%d), which are dead letters now", l.Upstream, l.Topic, is.Parked)
		}
	}
	return nil
}

// testRefusals returns an error if most messages of a changed lane wait behind refused ones. A lane can take longer than
// the health window to find out whether those are at fault, and is online until then.
func (t trial) testRefusals(now *status.Report) error {
	for _, l := range now.Lanes {
		was, existed := t.baseline.lanes[health.LaneSubject(l.Upstream, l.Topic)]
		old := existed && (t.baseline.failed(l.Upstream, l.Topic) || was.Record.Rejected() > rejectionRise)
		if l.Record.Waiting > 0 && l.Record.Waiting+l.Record.Parked > l.Record.Forwarded && !old && t.changesLane(l) {
			err := fmt.Errorf("upstream %s refuses messages of %s, of which %d wait and may become dead letters; the edge's log has the response", l.Upstream, l.Topic, l.Record.Waiting)
			return attemptError{err, attemptsAfterFailure}
		}
	}
	return nil
}
