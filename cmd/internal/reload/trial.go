package reload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/sluicemq/sluice/configs"
)

// Vitals say of things, by their names, why they do not work; nil for those that do.
type Vitals map[string]error

// worse names the first thing that worked before and does not now. What is new, gone, or was
// broken before is not held against a configuration.
// The cause of a failure is unknown here, so an unrelated outage during the health window also causes a roll-back.
func (now Vitals) worse(before Vitals) error {
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if before[name] == nil && now[name] != nil {
			return fmt.Errorf("%s worked before and does not now: %w", name, now[name])
		}
	}
	return nil
}

// A Trial is a health window as callers see it.
type Trial struct {
	Left time.Duration `json:"left"`

	of *trial
}

// Wait returns when the trial is over: nil if the configuration stays.
func (t *Trial) Wait(ctx context.Context) error {
	select {
	case <-t.of.over:
		return t.of.verdict
	case <-ctx.Done():
		return fmt.Errorf("stopped before the end of the health window: %w", ctx.Err())
	}
}

// A trial is the time in which a configuration is in force and not yet good.
type trial struct {
	good    version // to go back to
	changes configs.Changes
	before  Vitals
	test    func(context.Context) error // of an overlay, in place of changes and before
	began   time.Time
	window  time.Duration
	over    chan struct{}
	verdict error // valid when it is over
}

func (t *trial) shown() *Trial {
	if t == nil {
		return nil
	}
	return &Trial{max(t.window-time.Since(t.began), 0), t}
}

// newTrialLocked notes how things are before next is applied. A configuration that is itself on
// trial is no measure, and nothing to go back to.
func (r *Reloader) newTrialLocked(ctx context.Context, next version, window *time.Duration) *trial {
	t := &trial{good: r.running, before: Vitals{}, window: time.Duration(next.config.Reload.Window), over: make(chan struct{})}
	if window != nil {
		t.window = *window
	}
	if r.trial != nil {
		t.good = r.trial.good
	}
	// The replication role is not on trial: other nodes act on it at once.
	t.good.config = t.good.config.WithReplicationOf(next.config)
	if t.changes = configs.Diff(t.good.config, next.config); t.window > 0 && len(t.changes) > 0 {
		maps.Copy(t.before, r.process.Vitals(ctx, t.changes))
		if r.trial != nil {
			maps.Copy(t.before, r.trial.before)
		}
	}
	return t
}

// beginLocked puts what runs on trial or, when nothing could come of that, calls it good.
func (r *Reloader) beginLocked(t *trial) {
	if t != r.trial {
		r.endLocked(errors.New("another reload came before the end of the health window"))
		r.trial, t.began = t, time.Now()
	}
	if t == nil || t.window <= 0 || !slices.Contains(slices.Collect(maps.Values(t.before)), nil) {
		r.keep(r.running.text, nil)
		r.endLocked(nil)
	}
	r.begun.Notify()
}

func (r *Reloader) endLocked(verdict error) {
	if t := r.trial; t != nil {
		r.trial, t.verdict = nil, verdict
		close(t.over)
	}
}

// judge looks at the end of each window, not before: new connections take their time.
func (r *Reloader) judge(ctx context.Context) error {
	for {
		r.mu.Lock()
		t := r.trial.shown()
		r.mu.Unlock()
		var due <-chan time.Time
		if t != nil {
			due = time.After(t.Left)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-r.begun:
		case <-due:
			harm := r.harmOf(ctx, t.of)
			if ctx.Err() == nil { // else it is the stop that has done the harm
				r.decide(t.of, harm)
			}
		}
	}
}

func (r *Reloader) harmOf(ctx context.Context, t *trial) error {
	if t.test != nil {
		return t.test(ctx)
	}
	return r.process.Vitals(ctx, t.changes).worse(t.before)
}

func (r *Reloader) decide(t *trial, harm error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.trial == t {
		r.decideLocked(harm)
	}
}

// decideLocked ends the trial. That of an overlay says nothing about the file.
func (r *Reloader) decideLocked(harm error) {
	t := r.trial
	ofFile := t.test == nil
	if harm == nil {
		if ofFile {
			r.keep(r.running.text, nil)
		}
		r.log.Info("configuration passed its health window")
		r.endLocked(nil)
		return
	}
	if ofFile {
		r.keep(t.good.text, r.running.text)
	}
	verdict := fmt.Errorf("rolled back to the last good configuration: %w", harm)
	// An old order to discard a stream was not meant for one that the trial has brought back.
	good := *t.good.config
	good.Sidecar.RemovedStreams.Discard = nil
	apply := r.process.Apply
	if p, ok := r.process.(RollBacker); ok {
		apply = p.RollBack
	}
	if err := r.applyLocked(version{t.good.text, t.good.overlay, &good}, apply); err != nil {
		verdict = fmt.Errorf("%w; the new configuration stays, for the last good one cannot be applied: %w", harm, err)
	}
	r.refreshLocked()
	if ofFile {
		r.trouble.Store(&verdict)
	}
	r.log.Error("configuration failed its health window", "outcome", verdict)
	r.endLocked(verdict)
}
