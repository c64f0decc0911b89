package monitor

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/cluster/controller"
	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
)

// Mount adds status, metrics and probes to mux. They do not authenticate callers.
func (m *Monitor) Mount(mux *http.ServeMux) {
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) {
		_ = m.Report().writeJSON(beginJSON(w, http.StatusOK)) // fails when the client has gone
	})
	mux.HandleFunc("GET /healthz", m.serveHealth)
	mux.HandleFunc("GET /readyz", m.serveReady)
	mux.Handle("GET /metrics", m.metricsHandler(&m.Sources))
	if m.Sources.Broker != nil && m.Sources.Broker.replicated {
		m.mountRole(mux, replica.StatusRoute, RoleBroker)
	}
	if m.Sources.Controller != nil {
		m.mountRole(mux, controller.StatusRoute, RoleController)
	}
}

// mountRole adds the readiness and the metrics of one role below a path.
func (m *Monitor) mountRole(mux *http.ServeMux, path, role string) {
	mux.Handle("GET "+path+"/readyz", ReadinessHandler(func() error { return m.ready(role) }))
	mux.Handle("GET "+path+"/metrics", m.metricsHandler(m.Sources.only(role)))
}

// serveHealth responds with the report, for which it does not compute the broker's lag.
func (m *Monitor) serveHealth(w http.ResponseWriter, _ *http.Request) {
	r, code := m.report(&m.Sources, 0), http.StatusOK
	if r.Status == storestatus.Stuck {
		code = http.StatusServiceUnavailable
	}
	_ = r.writeJSON(beginJSON(w, code)) // fails when the client has gone
}

func (m *Monitor) serveReady(w http.ResponseWriter, r *http.Request) {
	query, roles := r.URL.Query(), m.Sources.roles()
	role := cmp.Or(query.Get("role"), roles[0])
	if !slices.Contains(roles, role) {
		reason := fmt.Sprintf("this process does not have the role %.64q; it has %s", role, strings.Join(roles, ", "))
		_ = json.NewEncoder(beginJSON(w, http.StatusNotFound)).Encode(readiness{"not ready", reason}) // fails when the client has gone
		return
	}
	writeReadiness(w, m.probe(role, query))
}

func (m *Monitor) probe(role string, query url.Values) error {
	if query.Has("replica") {
		return m.readyAsReplica()
	}
	err := m.ready(role)
	switch {
	case err != nil || !query.Has("forwarding"):
		return err
	case role == RoleSidecar:
		return m.Sources.Sidecar().Forwarding()
	case role == RoleBroker:
		return m.Sources.Broker.forwardingErr()
	}
	return nil
}

type readiness struct {
	Status string `json:"status"`
	Reason string `json:"reason,omitempty"`
}

// ReadinessHandler returns the probe that responds with the result of a check.
func ReadinessHandler(check func() error) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { writeReadiness(w, check()) }
}

func writeReadiness(w http.ResponseWriter, err error) {
	code, body := http.StatusOK, readiness{Status: "ready"}
	if err != nil {
		code, body = http.StatusServiceUnavailable, readiness{"not ready", err.Error()}
	}
	_ = json.NewEncoder(beginJSON(w, code)).Encode(body) // fails when the client has gone
}

func beginJSON(w http.ResponseWriter, code int) io.Writer {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	return w
}
