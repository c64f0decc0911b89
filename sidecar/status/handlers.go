package status

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/lanes"
)

// ServeStatus answers 200 with the Report, whatever it says.
func (m *Monitor) ServeStatus(w http.ResponseWriter, _ *http.Request) {
	answer(w, true, m.Snapshot())
}

// ServeHealth answers with the Report: 200 while the sidecar is progressing, else 503.
// Supervisors restart on it, so a spool that an outage has filled is healthy.
func (m *Monitor) ServeHealth(w http.ResponseWriter, _ *http.Request) {
	r := m.Snapshot()
	answer(w, r.Status != Stuck, r)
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

// Forwarding returns an error while a lane has a backlog that does not move.
func (m *Monitor) Forwarding() error {
	if m.from.Lanes == nil {
		return nil
	}
	for _, l := range m.from.Lanes.Status().Lanes {
		if halted(&l) {
			return errors.New(lanes.Status{Lanes: []lanes.LaneStatus{l}}.Problems()[0].Cause)
		}
	}
	if ask(m.from.DeadLetters).Full {
		return deadletters.ErrFull
	}
	return nil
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
