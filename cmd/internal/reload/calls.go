package reload

import (
	"net/http"
	"time"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/control"
)

// A Request is the body of POST /v1/reload, which answers with a Result. Status 400 says that the
// reload was refused and nothing has changed.
type Request struct {
	Window *time.Duration `json:"window,omitempty"` // nil: the configured one
	NoWait bool           `json:"no_wait,omitempty"`
}

// A Result is a reload that was applied, and what became of it.
type Result struct {
	Outcome
	Failed string `json:"failed,omitempty"` // why it has not passed its trial
}

// A Candidate is the body of POST /v1/config/diff, which answers with a Plan.
type Candidate struct {
	File string `json:"file,omitempty"` // only a name for Text; empty: the process reads its own file
	Text []byte `json:"text,omitempty"`
}

// Mount adds the calls of the commands reload and config diff.
func (r *Reloader) Mount(mux *http.ServeMux) {
	mux.Handle("POST /v1/reload", control.Handle(r.serveReload))
	mux.Handle("POST /v1/config/diff", control.Handle(r.serveDiff))
}

func (r *Reloader) serveReload(call *http.Request) (any, error) {
	var in Request
	if err := control.Read(call, &in); err != nil {
		return nil, err
	}
	outcome, err := r.Reload(call.Context(), in.Window)
	if err != nil {
		return nil, control.Errorf(http.StatusBadRequest, "not reloaded: %v", err)
	}
	result := Result{Outcome: outcome}
	if outcome.Trial != nil && !in.NoWait {
		if err := outcome.Trial.Wait(call.Context()); err != nil {
			result.Failed = err.Error()
		}
	}
	return result, nil
}

func (r *Reloader) serveDiff(call *http.Request) (any, error) {
	var in Candidate
	if err := control.Read(call, &in); err != nil {
		return nil, err
	}
	return r.Diff(in), nil
}

// An Experiment is a change of the configuration that is not meant to be applied.
type Experiment struct {
	Candidate          // without a File, it is the text in force
	Set       []string `json:"set,omitempty"` // see configs.Loader.WhatIf
}

// Try returns what an experiment would make of the configuration in force, with the process's variables, flags and overlay.
func (r *Reloader) Try(e Experiment) (*configs.Config, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	l, text := forAcceptedText(r.loader, r.running.config.ReplicationOverrides()), r.running.text
	if e.File != "" {
		l, text = r.loader, e.Text
		l.File = e.File
	}
	l.Overlay, l.WhatIf, l.Outside = r.running.overlay, e.Set, true
	return l.Parse(text)
}

// Diff says what a reload of the candidate would do now, and changes nothing.
func (r *Reloader) Diff(c Candidate) Plan {
	l := r.loader
	var err error
	if c.File != "" {
		l.File = c.File
	} else if c.Text, err = l.Read(); err != nil {
		return Plan{Refused: err.Error()}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_, plan, err := r.planLocked(l, c.Text)
	if err != nil {
		plan.Refused = err.Error()
	}
	return plan
}
