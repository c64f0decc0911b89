package status

import (
	"encoding/json"
	"net/http"

	"github.com/sluicemq/sluice/internal/observe/storestatus"
)

// ServeStatus answers 200 with the Report, whatever it says.
func (m *Monitor) ServeStatus(w http.ResponseWriter, _ *http.Request) {
	answer(w, true, m.Snapshot())
}

// ServeHealth answers with the Report: 200 while the sidecar is progressing, else 503.
// Supervisors restart on it, so a spool that an outage has filled is healthy.
func (m *Monitor) ServeHealth(w http.ResponseWriter, _ *http.Request) {
	r := m.Snapshot()
	answer(w, r.Status != storestatus.Stuck, r)
}

// ServeReady answers 200 while the sidecar is ready, else 503 with the reason. With the
// parameter "forwarding" it also answers 503 while a lane has a backlog that does not move.
func (m *Monitor) ServeReady(w http.ResponseWriter, r *http.Request) {
	err := m.Ready()
	if err == nil && r.URL.Query().Has("forwarding") {
		err = m.Forwarding()
	}
	answerReady(w, err)
}

func answerReady(w http.ResponseWriter, err error) {
	if err != nil {
		answer(w, false, map[string]string{"status": "not ready", "reason": err.Error()})
		return
	}
	answer(w, true, map[string]string{"status": "ready"})
}

func answer(w http.ResponseWriter, good bool, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	if !good {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	if r, ok := body.(*Report); ok {
		_ = r.WriteJSON(w, nil) // fails when the client has gone
		return
	}
	_ = json.NewEncoder(w).Encode(body) // fails when the client has gone
}
