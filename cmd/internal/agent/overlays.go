package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/storage/state"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/spool/segment"
)

// Overlays executes the orders of roll-outs on one sidecar, so each promotion opens a new one. It is safe for concurrent use.
type Overlays struct {
	agent   *Agent
	sidecar *sidecar.Sidecar
	saved   atomic.Pointer[savedOverlay]
	saver   *state.Saver
	attempt atomic.Pointer[attempt] // nil unless one runs
	ordered wake.Signal             // notifies Run of a new attempt
	changed wake.Signal             // notifies Run of a local change, after which a failed roll-out may work

	orderMu sync.Mutex // lets only one order begin an attempt

	// These fields span the attempts at one roll-out. Only Run uses them.
	failures map[int]int // the number of failed attempts, by attemptError.limit
	baseline *baseline
}

// An attempt is an order that is being checked, or in its health window.
type attempt struct {
	fleet.Order
	done chan struct{}
}

// OpenOverlays reads the saved overlay from the file system of the sidecar's store.
func (a *Agent) OpenOverlays(store segment.FS) (*Overlays, error) {
	file := state.NewFileWithDir(store, filepath.Join(a.storeDir, OverlayFile), a.log)
	saved, err := state.LoadValue[savedOverlay](file)
	if err != nil {
		return nil, fmt.Errorf("open the overlay from the core: %w", err)
	}
	o := &Overlays{agent: a, ordered: wake.NewSignal(), changed: wake.NewSignal(), failures: map[int]int{}}
	o.saved.Store(&saved)
	if saved.Attempts <= maxAttempts { // a restart is a change, unless the overlay has caused the restarts
		o.forgetFailure()
	}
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
	o.upgradeSaved()
	var outage outageWatch
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.ordered:
			a := o.attempt.Load()
			outage.begin(o.try(ctx, a.Order))
			o.attempt.Store(nil)
			close(a.done)
		case <-o.changed:
			if !o.forgetFailure() {
				continue
			}
		case <-outage.due:
			if !outage.ended(o.sidecar.Vitals(ctx, func(string) bool { return true })) || !o.forgetFailure() {
				continue
			}
		}
		o.agent.process.RetryUpstreams() // this also reports the outcome to the core
	}
}

// forgetFailure makes the edge stop reporting its failed roll-out, so that the core orders it again if it is still due.
// It reports whether there was one.
func (o *Overlays) forgetFailure() bool {
	saved := *o.saved.Load()
	if saved.Failure == "" {
		return false
	}
	saved.Tried, saved.Attempts, saved.Failure = "", 0, ""
	o.saved.Store(&saved)
	return true
}

// save stores next, and retries a failed write in the background. It returns no error, because an overlay may be
// needed to free a full disk.
func (o *Overlays) save(next savedOverlay) {
	o.saved.Store(&next)
	if o.saver.Save() != nil {
		o.saver.Changed()
	}
}

// try makes one attempt at an order, and saves its result. It returns the cause if the roll-out has failed.
func (o *Overlays) try(ctx context.Context, order fleet.Order) (failure error) {
	saved, log := *o.saved.Load(), fleet.Audit(o.agent.log.With("rollout", order.Rollout))
	decision := cmp.Or(order.Decision, fleet.Decision{Rollout: order.Rollout}) // an older core sends none
	if order.To == order.From {
		o.save(savedOverlay{Version: saved.Version, Text: saved.Text, Previous: saved.Previous, Decision: decision, Base: saved.Base})
		return nil
	}
	if saved.Tried != order.Rollout || saved.Failure != "" {
		saved.Tried, saved.Attempts, saved.Failure, o.baseline = order.Rollout, 0, "", nil
		clear(o.failures)
	}
	saved.Attempts++
	err := error(attemptError{fmt.Errorf("the sidecar has stopped in %d health windows", maxAttempts), 1})
	if saved.Attempts <= maxAttempts {
		o.save(saved)
		err = o.apply(ctx, order)
	}
	limit := attemptLimit(err)
	o.failures[limit]++
	switch {
	case ctx.Err() != nil:
		return nil
	case errors.Is(err, reload.ErrBusy), errors.Is(err, ErrNotInSync):
		saved.Attempts--
		defer wake.Sleep(ctx, fleet.TrialPoll)
	case err == nil:
		c := o.agent.config.Load()
		saved = savedOverlay{Version: order.To, Text: configs.StoredOverlay(order.Text), Previous: saved.Version, Decision: decision, Base: c.OverlayBase()}
		o.agent.overlayError.Store(nil)
		log.Info("the overlay from the core is in force", "version", order.To)
	case o.failures[limit] >= limit, saved.Attempts >= maxAttempts:
		saved.Failure, failure = fmt.Sprintf("%.1000s", err), err
		log.Error("the overlay from the core has failed", "cause", err)
	default:
		log.Warn("the overlay from the core gets another attempt, because an outage may be the cause", "cause", err)
	}
	o.save(saved)
	return failure
}

// apply puts the overlay of an order into force, and returns the result at the end of its health window.
func (o *Overlays) apply(ctx context.Context, order fleet.Order) error {
	if order.To != "" && order.Text == "" {
		return attemptError{fmt.Errorf("rejected: the core has dropped the file of version %s; apply it again", order.To), 1}
	}
	outcome, err := o.agent.process.SetOverlay(o.step(ctx, order, false))
	if err != nil {
		return attemptError{fmt.Errorf("rejected: %w", err), 1}
	}
	if outcome.Trial == nil {
		return nil
	}
	return outcome.Trial.Wait(ctx)
}

// outcome returns the saved versions, and the running or failed roll-out if there is one.
func (o *Overlays) outcome() (now fleet.Outcome) {
	a := o.attempt.Load() // load it first, because an attempt ends after its result is saved
	saved := o.saved.Load()
	// The version counts even if a local edit has made its overlay invalid. The edge reports that as its own problem,
	// and the roll-out has not failed.
	now.Version, now.Previous, now.Decision, now.Remembers = saved.Version, saved.Previous, saved.Decision, true
	if a != nil && a.To != a.From {
		now.Trial = a.Rollout
	} else if saved.Failure != "" {
		now.Failed, now.Cause = saved.Tried, saved.Failure
	}
	return now
}
