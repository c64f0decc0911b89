package agent

import (
	"bytes"
	"cmp"
	"context"
	"net/http"

	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/internal/text/units"
)

const (
	// Responses leave 1/reserveDivisor of the daily budget unused, so that the core can still raise the budget.
	reserveDivisor = 20
	// maxEssentialResponse is the size in bytes up to which the result of a change or an order may use that reserve.
	maxEssentialResponse = 4 << 10
)

// Serve implements fleet.Agent. It rejects a call that sidecar.remote does not allow, and a response that is too large
// for the protocol or for the daily budget.
func (a *Agent) Serve(ctx context.Context, c fleet.Call) fleet.Response {
	mode, _ := a.State()
	required := c.Needs()
	if mode != fleet.Manage && mode != required {
		return fleet.Refusal(http.StatusForbidden, "edge %s has sidecar.remote: %s; run the command on the edge, or set that key to %s in its own file", c.Edge, mode, required)
	}
	request, err := http.NewRequestWithContext(ctx, c.Method, c.Path, bytes.NewReader(c.Body))
	if err != nil {
		return fleet.Refusal(http.StatusBadRequest, "%v", err)
	}
	advice := "narrow the request, or run the command on the edge"
	if required == fleet.Manage {
		c.Audit(a.log).Info("change requested by the core")
		defer a.process.RetryUpstreams() // this also reports the new state to the core
		advice = "the change itself was made"
	}
	w := &responseBuffer{header: http.Header{}}
	a.routes.ServeHTTP(w, request)
	if !c.ReadsAll && !c.ShowsLetter() {
		w.body = redact.JSON(w.body, a.process.Values().Replace)
	}
	r, fits := w.response(advice)
	if !fits {
		return r
	}
	size := int64(len(r.Packed))
	essential := size <= maxEssentialResponse && (required == fleet.Manage || c.Path == fleet.OverlayRoute)
	if !essential && !a.fitsDailyBudget(size) {
		return fleet.Refusal(http.StatusInsufficientStorage, "the response of %s would leave too little of the edge's daily budget; %s", units.Size(size), advice)
	}
	return r
}

// TransportTo returns the transport to some control routes of this process, without the limits of an edge.
func TransportTo(routes http.Handler) fleet.Transport {
	return func(ctx context.Context, c fleet.Call) (fleet.Response, error) {
		request, err := http.NewRequestWithContext(ctx, c.Method, c.Path, bytes.NewReader(c.Body))
		if err != nil {
			return fleet.Response{}, err
		}
		w := &responseBuffer{header: http.Header{}}
		routes.ServeHTTP(w, request)
		r, _ := w.response("narrow the request")
		return r, nil
	}
}

// fitsDailyBudget reports whether a response of this size leaves the edge enough budget to stay connected.
func (a *Agent) fitsDailyBudget(size int64) bool {
	for _, u := range a.process.Monitor().Snapshot().Upstreams {
		if u.DailyBudget > 0 && u.DailyBudget-u.UsedToday-size < max(size, u.DailyBudget/reserveDivisor) && IsCore(a.config.Load().Sidecar.Upstreams[u.Name]) {
			return false
		}
	}
	return true
}

// A responseBuffer is an http.ResponseWriter that keeps up to fleet.MaxResponse bytes.
type responseBuffer struct {
	header   http.Header
	status   int
	body     []byte
	overflow bool
}

// response returns what was written, or a refusal with some advice if that is too large.
func (w *responseBuffer) response(advice string) (r fleet.Response, fits bool) {
	r = fleet.NewResponse(cmp.Or(w.status, http.StatusOK), w.body)
	if w.overflow || len(r.Packed) > fleet.MaxPackedResponse {
		return fleet.Refusal(http.StatusInsufficientStorage, "the response exceeds %s, or %s compressed; %s", units.Size(fleet.MaxResponse), units.Size(fleet.MaxPackedResponse), advice), false
	}
	return r, true
}

func (w *responseBuffer) Header() http.Header { return w.header }

func (w *responseBuffer) WriteHeader(status int) { w.status = status }

func (w *responseBuffer) Write(p []byte) (int, error) {
	w.overflow = w.overflow || len(w.body)+len(p) > fleet.MaxResponse
	if !w.overflow {
		w.body = append(w.body, p...)
	}
	return len(p), nil
}
