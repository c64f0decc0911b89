package main

import (
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/observe/health"
)

func TestStatusWaitsForAStartAndShowsTheFix(t *testing.T) {
	var calls atomic.Int32
	m := monitor.New()
	m.Sources.Namesrv = func() monitor.Namesrv { return monitor.Namesrv{} }
	m.Health.Add(health.Process, health.Func(func() []health.Problem {
		if calls.Add(1) == 1 {
			return health.List{health.Starting.Problemf("", "not yet")}
		}
		return health.List{health.Kind{Code: "example", Severity: health.Degraded, Fix: "Repair it."}.Problemf("", "it is broken")}
	}))
	sluice := serveControl(t, map[string]func(*http.Request) (any, error){"GET /v1/status": func(*http.Request) (any, error) { return m.Report(), nil }})
	sluice("status --check").want(t, exitFailure, "Status degraded (namesrv) ! it is broken [example] Repair it.")
	sluice("status --json").want(t, exitOK, `"problems": [ "it is broken" ]`, `"code": "example", "severity": "degraded", "fix": "Repair it."`)
}

func TestStatusDismissPrintsWhatHasEnded(t *testing.T) {
	sluice := serveControl(t, map[string]func(*http.Request) (any, error){"POST " + monitor.DismissRoute: func(r *http.Request) (any, error) {
		subject := r.URL.Query().Get("subject")
		return monitor.Dismissed{Problems: health.List{health.Kind{Code: "lost"}.Problemf(subject, "<%s> is gone", subject)}}, nil
	}})
	sluice("status dismiss config/a&b.json").want(t, exitOK, "dismissed [lost] <config/a&b.json> is gone")
	sluice("status dismiss --json").want(t, exitOK, `"dismissed": [`, `"code": "lost"`)
	call(t, nil, "status", "dismiss", "").want(t, exitUsage, "SUBJECT is empty")
}
