package sidecar

import (
	"net/http"

	"github.com/sluicemq/sluice/sidecar/status"
)

// Mount adds the operator calls of all parts. They ask for no credentials: serve them on the
// control socket only.
func (s *Sidecar) Mount(mux *http.ServeMux) {
	mountMonitor(mux, s.monitor)
	s.router.Mount(mux)
}

func mountMonitor(mux *http.ServeMux, m *status.Monitor) {
	mux.HandleFunc("GET /v1/status", m.ServeStatus)
	mux.Handle("GET /metrics", m.Metrics())
	mux.HandleFunc("GET /healthz", m.ServeHealth)
	mux.HandleFunc("GET /readyz", m.ServeReady)
}
