package reload

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/fleet"
)

// ErrBusy means that an overlay must wait for the end of a health window.
var ErrBusy = errors.New("another configuration is in its health window")

var errInterrupted = errors.New("a reload on the edge has interrupted the health window")

// An OverlayStep replaces the overlay of the running configuration. It does not read the file.
type OverlayStep struct {
	Overlay configs.Overlay
	DryRun  bool
	// Check can reject the step, and returns the test for the end of its health window, or nil for no window.
	// Without Check the step restores an overlay that has passed before, and the process is not asked either.
	Check func(old, next *configs.Config) (test func(context.Context) error, err error)
}

// SetOverlay takes a step. One without Check may come before Attach.
func (r *Reloader) SetOverlay(step OverlayStep) (Outcome, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.trial != nil && !step.DryRun {
		return Outcome{}, ErrBusy
	}
	if step.Check == nil && step.Overlay == r.running.overlay {
		return Outcome{}, nil
	}
	good, l := r.running, forAcceptedText(r.loader, r.running.config.ReplicationOverrides())
	l.Overlay = step.Overlay
	l.Overlay.Fresh = step.Check != nil
	l.Overlay.Base = cmp.Or(step.Overlay.Base, good.overlay.Base) // a new overlay may hide the same edits
	c, err := l.Parse(good.text)
	if err != nil {
		return Outcome{}, err
	}
	next := version{good.text, step.Overlay, c}
	next.overlay.Base = c.OverlayBase()
	switch {
	case r.process == nil:
		r.setRunningLocked(next)
		return Outcome{}, nil
	case step.Check == nil:
		return Outcome{}, r.applyLocked(next, r.process.Apply)
	}
	plan := Plan{Changes: configs.Diff(good.config.Unexpanded(), c.Unexpanded())} // the core gets it
	if plan.Effects, err = r.process.Check(good.config, drainingRemoved(good.config, c)); err != nil {
		return Outcome{Plan: plan}, err
	}
	test, err := step.Check(good.config, c)
	if err == nil && !step.DryRun {
		err = r.applyLocked(next, r.process.Apply)
	}
	if err != nil || step.DryRun || test == nil {
		return Outcome{Plan: plan}, err
	}
	window := min(cmp.Or(time.Duration(c.Reload.Window), fleet.MaxTrial), fleet.MaxTrial) // nobody is there to undo it by hand
	r.trial = &trial{good: good, test: test, began: time.Now(), window: window, over: make(chan struct{})}
	r.begun.Notify()
	return Outcome{plan, r.trial.shown()}, nil
}

// drainingRemoved returns next with the order to drain the streams that it drops without another order, which is what
// Process.Apply does with them. An earlier overlay cannot name the streams of a later one.
func drainingRemoved(old, next *configs.Config) *configs.Config {
	c, settings := *next, next.Sidecar.StreamSettings()
	removed := &c.Sidecar.RemovedStreams
	index := settings.Index()
	for _, s := range old.Sidecar.Streams {
		if _, named := settings.Removed[s.Name]; !index.Has(s.Name) && !named {
			removed.Drain = append(slices.Clip(removed.Drain), s.Name)
		}
	}
	return &c
}
