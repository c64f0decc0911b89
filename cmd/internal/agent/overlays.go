package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/control"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/reload"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/spool/segment"
)

// Overlays takes the orders of roll-outs for one sidecar. A promotion makes another. It is safe for concurrent use.
type Overlays struct {
	agent   *Agent
	sidecar *sidecar.Sidecar
	saved   atomic.Pointer[savedOverlay]
	saver   *state.Saver
	attempt atomic.Pointer[attempt] // nil unless one runs
	begun   wake.Signal

	ordering sync.Mutex

	// Of the attempts at one roll-out. Only Run uses them.
	harms  map[int]int   // how often each kind has occurred, by harm.attempts
	before reload.Vitals // of the first attempt, because a later one may still see the harm of the first
}

// An attempt is an order that is being checked, or in its health window.
type attempt struct {
	fleet.Order
	over chan struct{}
}

// OpenOverlays reads the saved overlay from the file system of the sidecar's store.
func (a *Agent) OpenOverlays(store segment.FS) (*Overlays, error) {
	file := state.NewFileWithDir(store, filepath.Join(a.storeDir, OverlayFile), a.log)
	saved, err := state.LoadValue[savedOverlay](file)
	if err != nil {
		return nil, fmt.Errorf("open the overlay from the core: %w", err)
	}
	o := &Overlays{agent: a, begun: wake.NewSignal(), harms: map[int]int{}}
	o.saved.Store(&saved)
	o.saver = state.NewSaver(state.SaverOptions{
		Save: func() error { return file.Save(state.JSON(o.saved.Load())) }, Delay: time.Minute, Retry: time.Minute,
		Logger: a.log, Subject: "the overlay from the core", Effect: "a restart would bring back the previous one until the edge connects",
	})
	return o, nil
}

// Attach makes o the receiver of the core's orders, which it tests on s. Call it once, before Run.
func (o *Overlays) Attach(s *sidecar.Sidecar) {
	o.sidecar = s
	o.agent.overlays.Store(o)
}

// Run makes the attempts until ctx ends. They do not depend on the core's call, whose connection they may cut.
func (o *Overlays) Run(ctx context.Context) {
	var saving sync.WaitGroup
	defer saving.Wait()
	defer func() { _ = o.saver.Flush() }() // the saver logs a failure
	saving.Go(func() { o.saver.Loop(ctx) })
	for o.begun.Wait(ctx) {
		a := o.attempt.Load()
		o.try(ctx, a.Order)
		o.attempt.Store(nil)
		close(a.over)
		o.agent.process.RetryUpstreams() // and reports the outcome
	}
}

// save does not fail, because an overlay may be what cures a full disk.
func (o *Overlays) save(next savedOverlay) {
	o.saved.Store(&next)
	if o.saver.Save() != nil {
		o.saver.Changed()
	}
}

func (o *Overlays) try(ctx context.Context, order fleet.Order) {
	saved, log := *o.saved.Load(), fleet.Audit(o.agent.log.With("rollout", order.Rollout))
	if saved.Tried != order.Rollout {
		saved.Tried, saved.Attempts, saved.Failure, o.before = order.Rollout, 0, "", nil
		clear(o.harms)
	}
	saved.Attempts++
	err := error(harm{fmt.Errorf("the sidecar has stopped in %d health windows", unclearAttempts), 1})
	if saved.Attempts <= unclearAttempts {
		o.save(saved)
		err = o.apply(ctx, order)
	}
	limit := attemptsFor(err)
	o.harms[limit]++
	switch {
	case ctx.Err() != nil:
		return
	case errors.Is(err, reload.ErrBusy), errors.Is(err, ErrNotInSync):
		saved.Attempts--
		defer wake.Sleep(ctx, fleet.TrialPoll)
	case err == nil:
		saved = savedOverlay{Version: order.To, Text: order.Text, Previous: saved.Version}
		o.agent.unusable.Store(nil)
		log.Info("the overlay from the core is in force", "version", order.To)
	case o.harms[limit] >= limit, saved.Attempts >= unclearAttempts:
		saved.Failure = fmt.Sprintf("%.1000s", err)
		log.Error("the overlay from the core has failed", "cause", err)
	default:
		log.Warn("the overlay from the core gets another attempt, because an outage may be the cause", "cause", err)
	}
	o.save(saved)
}

// apply returns at the end of the health window.
func (o *Overlays) apply(ctx context.Context, order fleet.Order) error {
	if order.To != "" && order.Text == "" {
		return harm{fmt.Errorf("rejected: the core has dropped the file of version %s; apply it again", order.To), 1}
	}
	outcome, err := o.agent.process.SetOverlay(o.step(ctx, order, false))
	if err != nil {
		return harm{fmt.Errorf("rejected: %w", err), 1}
	}
	if outcome.Trial == nil {
		return nil
	}
	return outcome.Trial.Wait(ctx)
}

func (o *Overlays) outcome() (now fleet.Outcome) {
	a := o.attempt.Load() // first, because it ends after its result is saved
	saved := o.saved.Load()
	// An overlay that a local edit has made unusable counts too: that is the edge's problem, and not its roll-out's.
	now.Version, now.Previous = saved.Version, saved.Previous
	if a != nil {
		now.Trial = a.Rollout
	} else if saved.Failure != "" {
		now.Failed, now.Cause = saved.Tried, saved.Failure
	}
	return now
}

// serveOrder begins an attempt, unless the order is a repeated or an outdated one.
func (o *Overlays) serveOrder(r *http.Request) (fleet.Outcome, error) {
	var order fleet.Order
	if err := control.Read(r, &order); err != nil {
		return fleet.Outcome{}, err
	}
	if order.Rollout == "" || !order.Rollout.Valid() || !order.To.Valid() || len(order.Text) > fleet.MaxOverlay {
		return fleet.Outcome{}, control.Errorf(http.StatusBadRequest, "the order has an invalid version, or more than %d bytes", fleet.MaxOverlay)
	}
	o.ordering.Lock()
	defer o.ordering.Unlock()
	if now := o.outcome(); now.Trial == "" && now.Version == order.From && now.Failed != order.Rollout {
		o.attempt.Store(&attempt{order, make(chan struct{})})
		o.begun.Notify()
	}
	return o.outcome(), nil
}

func (o *Overlays) serveOutcome(r *http.Request) (fleet.Outcome, error) {
	if a := o.attempt.Load(); a != nil {
		wake.SleepOr(r.Context(), fleet.TrialPoll, a.over)
	}
	return o.outcome(), nil
}

func (o *Overlays) serveDiff(r *http.Request) (reload.Plan, error) {
	var order fleet.Order
	if err := control.Read(r, &order); err != nil {
		return reload.Plan{}, err
	}
	outcome, err := o.agent.process.SetOverlay(o.step(r.Context(), order, true))
	if err != nil {
		outcome.Refused = err.Error()
	}
	return outcome.Plan, nil
}

// withOverlays returns the handler for a method of the agent's current overlays.
func withOverlays[T any](a *Agent, serve func(*Overlays, *http.Request) (T, error)) http.Handler {
	return control.Handle(func(r *http.Request) (any, error) { return serve(a.overlays.Load(), r) })
}
