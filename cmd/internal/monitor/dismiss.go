package monitor

import (
	"log/slog"
	"net/http"

	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/observe/health"
)

// DismissRoute is the control route that ends lasting problems: those of the query's subject, or else all.
const DismissRoute = "/v1/status/dismiss"

// Dismissed is the response of DismissRoute.
type Dismissed struct {
	Problems []health.Problem `json:"dismissed"`
}

// MountDismiss adds DismissRoute. It does not authenticate callers: serve it on the control socket only.
func (m *Monitor) MountDismiss(mux *http.ServeMux, log *slog.Logger) {
	mux.Handle("POST "+DismissRoute, control.Handle(func(r *http.Request) (any, error) {
		subject := r.URL.Query().Get("subject")
		dismissed, err := m.Health.Dismiss(subject)
		for _, p := range dismissed {
			log.Info("an operator has dismissed a problem", "code", p.Code, "subject", p.Subject, "cause", p.Cause)
		}
		if err == nil && subject != "" && len(dismissed) == 0 {
			err = control.Errorf(http.StatusBadRequest,
				"no loss has the subject %.200q; 'sluice status --json' shows the subjects, and other problems end when their cause does", subject)
		}
		return Dismissed{append([]health.Problem{}, dismissed...)}, err
	}))
}
