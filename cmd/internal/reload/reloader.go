// Package reload puts a new configuration into force in a running process: whole or not at all,
// on trial for a while, and taken back if it breaks what worked. A signal, a change of the file
// and a command all take the same path.
//
//	configs.Diff ─▶ Check of every part ─▶ Apply ─▶ health checks after the window ─▶ keep, or Apply the last good one
//
// The reload tag of a key's field says whether it can change. The Reloader's lock comes before those of all parts,
// and the systemd watchdog never takes it.
package reload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/sched/longlock"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/text/keynames"
	"github.com/sluicemq/sluice/internal/text/textfile"
)

// A Process is what is configured. Only Vitals may be called beside another call.
type Process interface {
	// Check changes nothing. It says which stored data the step would touch, a line each, and
	// why it cannot be taken.
	Check(old, next *configs.Config) (effects []string, err error)
	// Apply takes the step whole or, with an error, not at all. A roll-back calls it without
	// Check: messages for whose sake Check would have refused must then be kept.
	Apply(old, next *configs.Config) error
	// Vitals says within seconds how the things are that the changes can break.
	Vitals(ctx context.Context, changes configs.Changes) Vitals
}

// A RollBacker is a Process that needs to tell a roll-back from other steps.
type RollBacker interface {
	// RollBack is called in place of Apply to return to the last good configuration.
	RollBack(failed, good *configs.Config) error
}

// Options configure a Reloader.
type Options struct {
	Loader   configs.Loader
	LastGood string // file that keeps the last good configuration across starts; empty: none
}

// A version is a configuration with the text that it was made from.
type version struct {
	text    []byte
	overlay configs.Overlay
	config  *configs.Config
}

// A Reloader knows the configuration in force. It is safe for concurrent use.
type Reloader struct {
	loader  configs.Loader
	process Process
	log     *slog.Logger
	begun   wake.Signal // wakes the judge: there is a new trial
	renamed wake.Signal // wakes the watch: there may be other files
	trouble atomic.Pointer[error]
	secrets atomic.Pointer[error]          // see SecretsError
	inForce atomic.Pointer[configs.Config] // that of running, for readers that must not wait for a reload

	mu      longlock.Mutex // one step at a time; the process is called under it
	running version
	tried   []byte // the text that was read last
	trial   *trial // nil: what runs is good
	keeper  *keeper
}

// Open loads the configuration to start with. That is the last good one, if one is kept, when the
// file cannot be loaded or is the one that was rolled back; Trouble then says so. Open fails instead
// if the file asks for another replication role, master or min_in_sync than was last in force.
func Open(o Options) (*Reloader, error) {
	r := &Reloader{loader: o.Loader, begun: wake.NewSignal(), renamed: wake.NewSignal(), keeper: openKeeper(o.LastGood)}
	text, err := o.Loader.Read()
	r.tried, r.running.text = text, text
	if err == nil {
		r.running.config, err = o.Loader.Parse(text)
	}
	reason := err
	if reason == nil {
		reason = r.keeper.objection(text)
	}
	if good := r.keeper.kept.Text; reason != nil && len(good) > 0 {
		if c, err := forAcceptedText(o.Loader, r.keeper.kept.Replication).Parse(good); err == nil {
			if conflict := o.Loader.CheckFallback(text, c); conflict != nil {
				return nil, errors.Join(reason, conflict)
			}
			r.setRunningLocked(version{text: good, config: c})
			r.trouble.Store(&reason)
			return r, nil
		}
	}
	if err != nil {
		return nil, err
	}
	r.inForce.Store(r.running.config)
	return r, nil
}

func (r *Reloader) setRunningLocked(next version) {
	r.running = next
	r.inForce.Store(next.config)
}

// PaddedSecrets returns the warnings about white space around the secrets in force. It never waits.
func (r *Reloader) PaddedSecrets() []string { return r.inForce.Load().PaddedSecrets() }

// Config is the configuration in force.
func (r *Reloader) Config() *configs.Config {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running.config
}

// Trouble is why the file is not what is in force; nil when the last reload went well. It never waits.
func (r *Reloader) Trouble() error {
	if err := r.trouble.Load(); err != nil {
		return *err
	}
	return nil
}

// SecretsError returns why the changed files of secrets could not be loaded, or nil. The process then uses the secrets that
// it has, which a start would lack. It never waits.
func (r *Reloader) SecretsError() error {
	if err := r.secrets.Load(); err != nil {
		return *err
	}
	return nil
}

// Attach names the process that was built from Config, which is thereby good. It comes before
// any call but Config and Trouble.
func (r *Reloader) Attach(p Process, log *slog.Logger) {
	r.process, r.log = p, log
	if err := r.Trouble(); err != nil {
		log.Error("started with the last good configuration, not with the file", "file", r.loader.File, "reason", err)
		return
	}
	r.keep(r.running.text, nil)
}

// Run watches the files and judges trials until ctx ends.
func (r *Reloader) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return configs.WatchFiles(ctx, r.files, r.renamed, func() { r.filesChanged(ctx) }) })
	group.Go(func() error { return r.judge(ctx) })
	return group.Wait()
}

// RunWithoutWatch is Run for a process that watches no files: it only ends health windows.
func (r *Reloader) RunWithoutWatch(ctx context.Context) error { return r.judge(ctx) }

func (r *Reloader) files() []string {
	c := r.Config()
	if r.loader.File == "" || !c.Reload.Watch {
		return c.Files()
	}
	return append(c.Files(), r.loader.File)
}

func (r *Reloader) filesChanged(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// A file that was refused or rolled back is not tried again unasked.
	if text, _ := r.loader.Read(); r.running.config.Reload.Watch && !bytes.Equal(text, r.tried) {
		_, _ = r.reloadLocked(ctx, nil) // logged
	}
	r.refreshLocked()
}

// refreshLocked takes new secrets for the configuration in force, whatever state the file is in.
// They get no trial: a secret that is taken back works until its issuer withdraws it, and then
// nobody is looking.
func (r *Reloader) refreshLocked() {
	if !r.running.config.Stale() {
		r.secrets.Store(nil)
		return
	}
	next, plan, err := r.planLocked(forAcceptedText(r.loader, r.running.config.ReplicationOverrides()), r.running.text)
	if err == nil {
		err = r.applyLocked(next, r.process.Apply)
	}
	if err != nil {
		r.secrets.Store(&err)
		r.log.Error("secrets not reloaded, the old ones are kept", "reason", err)
		return
	}
	r.log.Info("secrets reloaded", "changed", keynames.AllCurrent(plan.Changes.Keys()))
}

// An Outcome is what a reload has done.
type Outcome struct {
	Plan
	Trial *Trial `json:"trial,omitempty"` // that is under way, of this reload or one before
}

// Reload reads the file and puts it into force, or says why not; both are logged. window, unless
// it is nil, takes the place of the configured one.
func (r *Reloader) Reload(ctx context.Context, window *time.Duration) (Outcome, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.refreshLocked()
	return r.reloadLocked(ctx, window)
}

func (r *Reloader) reloadLocked(ctx context.Context, window *time.Duration) (Outcome, error) {
	if r.trial != nil && r.trial.test != nil { // the edge's owner goes first
		r.decideLocked(errInterrupted)
	}
	plan, err := r.stepLocked(ctx, window)
	r.trouble.Store(&err)
	switch {
	case err != nil:
		r.log.Error("configuration not reloaded, the running one is kept", "reason", err)
		return Outcome{}, err
	case len(plan.Changes) == 0:
		r.log.Info("configuration reloaded, nothing changed")
	default:
		r.log.Info("configuration reloaded", "changed", keynames.AllCurrent(plan.Changes.Keys()), "on_trial", r.trial != nil)
	}
	return Outcome{plan, r.trial.shown()}, nil
}

func (r *Reloader) stepLocked(ctx context.Context, window *time.Duration) (Plan, error) {
	text, err := r.loader.Read()
	if r.tried = text; err != nil {
		return Plan{}, err
	}
	next, plan, err := r.planLocked(r.loader, text)
	if err != nil {
		return plan, err
	}
	t := r.trial
	if len(plan.Changes) > 0 {
		t = r.newTrialLocked(ctx, next, window)
	} else if t != nil && window != nil { // the watch was faster than the command
		t.window = *window
	}
	if err := ctx.Err(); err != nil { // the vitals would say that nothing worked
		return plan, err
	}
	if err := r.applyLocked(next, r.process.Apply); err != nil {
		return plan, err
	}
	r.beginLocked(t)
	r.keepReplication()
	return plan, nil
}

func (r *Reloader) applyLocked(next version, apply func(old, next *configs.Config) error) error {
	if err := apply(r.running.config, next.config); err != nil {
		return err
	}
	for _, note := range next.config.Notes() {
		if !slices.Contains(r.running.config.Notes(), note) {
			r.log.Warn("configuration", "note", note)
		}
	}
	r.setRunningLocked(next)
	r.secrets.Store(nil)
	r.renamed.Notify()
	return nil
}

// A Plan is what a reload would do.
type Plan struct {
	Changes configs.Changes `json:"changes,omitempty"`
	Effects []string        `json:"effects,omitempty"` // on stored data
	Hidden  []string        `json:"hidden,omitempty"`  // the local changes that an overlay keeps from having an effect
	Refused string          `json:"refused,omitempty"` // why it would not be done
}

// errEmpty refuses a file that is being rewritten, or that a power cut has left. Read as a
// configuration, it would mean "all defaults".
var errEmpty = errors.New("is empty")

// blank reports whether a file holds only white space and byte order marks.
func blank(file []byte) bool {
	text, err := textfile.Decode(file)
	return err == nil && len(bytes.TrimSpace(text)) == 0
}

func (r *Reloader) planLocked(l configs.Loader, text []byte) (next version, plan Plan, err error) {
	if blank(text) && !bytes.Equal(text, r.running.text) {
		return next, plan, fmt.Errorf("%s %w", l.File, errEmpty)
	}
	l.Overlay = r.running.overlay
	c, err := l.Parse(text)
	if err != nil {
		return next, plan, err
	}
	plan.Changes = configs.Diff(r.running.config, c)
	for _, edit := range c.HiddenEdits() {
		plan.Hidden = append(plan.Hidden, edit.String())
	}
	plan.Effects, err = r.process.Check(r.running.config, c)
	if fixed := configs.CheckReload(r.running.config, c); fixed != nil {
		err = fixed
	}
	return version{text, l.Overlay, c}, plan, err
}
