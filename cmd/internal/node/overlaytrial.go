package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/forward"
	"github.com/sluicemq/sluice/internal/units"
	"github.com/sluicemq/sluice/reload"
	"github.com/sluicemq/sluice/sidecar"
)

// An overlay is tested more strictly than a local reload, because nobody is there to look: a new lane or downlink
// must work too. But one failure stops the roll-out for all, and in a fleet some link is always down. So the edge
// rolls back at each harm, and reports a failure only after as many attempts as that kind of harm deserves.

const (
	// brokenAttempts is for a lane or downlink that fails while its upstream responds.
	brokenAttempts = 2
	// unclearAttempts is for an outage, a restart or a reload in the health window.
	unclearAttempts = 5
	// leastDailyBytes is about what an idle connection to the core takes in a day.
	leastDailyBytes = 256 << 10
	// shownLosses bounds the losses in a rejection.
	shownLosses = 3
)

// A harm is a failed attempt, with the number of attempts after which it is final.
type harm struct {
	error
	attempts int
}

func (h harm) Unwrap() error { return h.error }

func attemptsFor(err error) int {
	if h, ok := errors.AsType[harm](err); ok {
		return h.attempts
	}
	return unclearAttempts
}

func (o *overlays) step(ctx context.Context, order fleet.Order, dryRun bool) reload.OverlayStep {
	check := func(old, next *configs.Config) (test func(context.Context) error, err error) {
		changes := configs.Diff(old, next)
		if err = o.foresee(ctx, next, order.AllowDrop); err != nil || dryRun || !changes.Touch("sidecar") {
			return nil, err
		}
		if o.before == nil {
			o.before = reloadTarget{o.node}.Vitals(ctx, changes)
		}
		before := o.before
		return func(ctx context.Context) error { return o.test(ctx, old, changes, before) }, ctx.Err()
	}
	return reload.OverlayStep{Overlay: overlayOf(order.To, order.Text), DryRun: dryRun, Check: check}
}

// foresee returns why an overlay must not even be tried.
func (o *overlays) foresee(ctx context.Context, next *configs.Config, allowDrop bool) error {
	if fleet.Mode(next.Sidecar.Remote) != fleet.Manage {
		return fmt.Errorf("the edge has sidecar.remote: %s", next.Sidecar.Remote)
	}
	toCore := func(name string) bool { return isCore(next.Sidecar.Upstreams[name]) }
	if !slices.ContainsFunc(next.Sidecar.Lanes, func(l configs.Lane) bool { return toCore(l.Upstream) || slices.ContainsFunc(l.Failover, toCore) }) {
		return errors.New("no lane would lead to the core, so the edge would not connect to it")
	}
	losses, err := o.sidecar.Foresee(ctx, sidecar.Settings{Streams: next.Sidecar.StreamSettings(), Lanes: laneRules(next), Downlinks: downlinkSettings(next)})
	if err == nil && len(losses) > 0 && !allowDrop {
		return fmt.Errorf("it would drop messages, which needs --allow-drop: %s", strings.Join(losses[:min(len(losses), shownLosses)], "; "))
	}
	return err
}

// test returns the harm at the end of a health window, the most certain one first.
func (o *overlays) test(ctx context.Context, old *configs.Config, changes configs.Changes, before reload.Vitals) error {
	now := reloadTarget{o.node}.Vitals(ctx, changes)
	if o.node.Sidecar() != o.sidecar {
		return errors.New("the host has stopped being the master")
	}
	if err := o.testLimits(old, changes); err != nil {
		return harm{err, 1}
	}
	var found error
	for _, name := range slices.Sorted(maps.Keys(now)) {
		upstream, _, _ := strings.Cut(name, " for ") // see Sidecar.Vitals
		if now[name] == nil {
			continue
		}
		h := harm{fmt.Errorf("%s does not work: %w", name, now[name]), brokenAttempts}
		switch denied := isDenial(now[name]); {
		case denied && !isDenial(before[name]):
			h.attempts = 1
		case before[name] != nil, before[upstream] != nil:
			continue
		case now[upstream] != nil:
			h.attempts = unclearAttempts
		}
		if found == nil || h.attempts < attemptsFor(found) {
			found = h
		}
	}
	return found
}

func isDenial(err error) bool { return err != nil && strings.Contains(err.Error(), forward.DenialText) }

// testLimits returns an error if a changed budget or rate stops an upstream, or will cut the edge off each day.
func (o *overlays) testLimits(old *configs.Config, changes configs.Changes) error {
	const secondsPerDay = 24 * 60 * 60
	for _, u := range o.sidecar.Monitor().Report().Upstreams {
		key, core := "sidecar.upstreams."+u.Name, isCore(old.Sidecar.Upstreams[u.Name])
		was := LinkProfiles(old.Sidecar.Upstreams[u.Name])[u.Profile]
		lowered := func(from, to int64) bool { return to > 0 && (from == 0 || to < from || changes.Touch(key+".profile")) }
		switch budget := lowered(was.DailyBudget, u.DailyBudget); {
		case budget && u.UsedToday >= u.DailyBudget:
			return fmt.Errorf("the daily budget of %s is used up, which cuts the edge off from upstream %s", units.Size(u.DailyBudget), u.Name)
		case core && (budget && u.DailyBudget < leastDailyBytes || lowered(was.Rate, u.RateLimit) && u.RateLimit <= leastDailyBytes/secondsPerDay):
			return fmt.Errorf("the daily budget or the rate allows less than %s a day, which cuts the edge off from the core", units.Size(leastDailyBytes))
		}
	}
	return nil
}
