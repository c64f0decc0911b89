package console

import (
	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

func explainProblems(report *monitor.Report) []Problem {
	explained := make([]Problem, len(report.Problems))
	for i, line := range report.Problems {
		p := report.Health.At(i, line)
		explained[i] = Problem{p, p.Explain()}
	}
	return explained
}

func explainDownlinks(downlinks []downlink.Status) []Downlink {
	explained := make([]Downlink, len(downlinks))
	for i, d := range downlinks {
		explained[i] = Downlink{d, health.ExplainError(d.LastError)}
	}
	return explained
}

func explainRoutes(routes []routestatus.Lane) []Route {
	explained := make([]Route, len(routes))
	for i, r := range routes {
		explained[i] = Route{r, health.ExplainError(r.LastError)}
	}
	return explained
}

// explain adds the explanations, which an edge does not send.
func (s *EdgeStatus) explain() {
	for i, p := range s.Health.Items {
		s.Health.Items[i].Explanation = p.Explain()
	}
	for i, u := range s.Upstreams.Items {
		s.Upstreams.Items[i].Why = health.ExplainError(u.LastError)
	}
	for i, d := range s.Downlinks.Items {
		s.Downlinks.Items[i].Why = health.ExplainError(d.LastError)
	}
}
