package agent

import (
	"net/http"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/sched/wake"
)

// serveOrder begins an attempt, unless the order is repeated or outdated.
func (o *Overlays) serveOrder(r *http.Request) (fleet.Outcome, error) {
	var order fleet.Order
	if err := control.Read(r, &order); err != nil {
		return fleet.Outcome{}, err
	}
	if order.Rollout == "" || !order.Rollout.Valid() || !order.To.Valid() || !order.Decision.Rollout.Valid() || len(order.Text) > fleet.MaxOverlay {
		return fleet.Outcome{}, control.Errorf(http.StatusBadRequest, "the order has an invalid version, or more than %d bytes", fleet.MaxOverlay)
	}
	o.orderMu.Lock()
	defer o.orderMu.Unlock()
	idle, now := o.attempt.Load() == nil, o.outcome()
	if idle && now.Version == order.From && (now.Failed != order.Rollout || order.Retry || order.To == order.From) {
		a := &attempt{order, make(chan struct{})}
		o.attempt.Store(a)
		o.ordered.Notify()
		if order.To == order.From { // it has no health window
			wake.SleepOr(r.Context(), fleet.TrialPoll, a.done)
		}
	}
	return o.outcome(), nil
}

// serveOutcome waits up to fleet.TrialPoll for the end of a running attempt, and returns the outcome.
func (o *Overlays) serveOutcome(r *http.Request) (fleet.Outcome, error) {
	if a := o.attempt.Load(); a != nil {
		wake.SleepOr(r.Context(), fleet.TrialPoll, a.done)
	}
	return o.outcome(), nil
}

// serveDiff returns what an order would change, and applies nothing.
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
