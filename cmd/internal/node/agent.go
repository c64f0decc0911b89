package node

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/control"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/fleet/gateway"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/text/units"
)

const (
	// budgetReserve divides the daily budget into the part that responses leave, so that the core can still raise it.
	budgetReserve = 20
	// smallResponse is the size up to which the result of a change or an order may use that reserve.
	smallResponse = 4 << 10
)

// An agent serves the calls of the core that has enrolled the edge, with the handlers of the control socket.
type agent struct {
	node     *Node
	routes   http.ServeMux
	config   atomic.Pointer[configs.Config] // in force; unlike Node.Config it never waits
	overlays atomic.Pointer[overlays]       // of the latest sidecar; nil before the first
	unusable atomic.Pointer[error]          // why the saved overlay is not in force; nil if it is
	recent   recentLog
}

// A ShownConfig is the response of fleet.ConfigRoute. Secrets are masked.
type ShownConfig struct {
	Settings []ShownSetting `json:"settings"`
	Text     string         `json:"text"`
	Notes    []string       `json:"notes"`
}

// A ShownSetting is one key in the JSON output of 'config show'.
type ShownSetting struct {
	Key    string `json:"key"`
	Value  string `json:"value"` // in YAML flow style
	Origin string `json:"origin"`
}

// Show returns what 'config show' prints.
func Show(c *configs.Config) ShownConfig {
	var text bytes.Buffer
	_ = c.Show(&text) // it writes to memory
	shown := ShownConfig{Text: text.String(), Notes: c.Notes()}
	for _, s := range c.Settings() {
		shown.Settings = append(shown.Settings, ShownSetting{s.Key, s.Value, s.Origin.String()})
	}
	return shown
}

func (a *agent) mount() {
	a.routes.Handle("/", a.node.ControlHandler())
	a.routes.HandleFunc(fleet.ConfigRoute, func(w http.ResponseWriter, _ *http.Request) { control.Answer(w, Show(a.config.Load())) })
	a.routes.HandleFunc(fleet.LogRoute, func(w http.ResponseWriter, r *http.Request) {
		lines, _ := strconv.Atoi(r.URL.Query().Get("lines")) // 0 means all
		control.Answer(w, a.recent.last(lines))
	})
	a.routes.Handle("GET "+fleet.OverlayRoute, withOverlays(a, (*overlays).serveOutcome))
	a.routes.Handle("POST "+fleet.OverlayRoute, withOverlays(a, (*overlays).serveOrder))
	a.routes.Handle(fleet.OverlayDiffRoute, withOverlays(a, (*overlays).serveDiff))
	a.node.monitor.Health.Add(health.Process, a)
}

// State implements fleet.Agent.
func (a *agent) State() (mode fleet.Mode, has fleet.Config) {
	mode = fleet.Mode(a.config.Load().Sidecar.Remote)
	if o := a.overlays.Load(); o != nil && mode == fleet.Manage {
		has = o.outcome().Config
	}
	return mode, has
}

// Serve implements fleet.Agent.
func (a *agent) Serve(ctx context.Context, c fleet.Call) fleet.Response {
	mode, _ := a.State()
	needs := c.Needs()
	if mode != fleet.Manage && mode != needs {
		return fleet.Refusal(http.StatusForbidden, "edge %s has sidecar.remote: %s; run the command on the edge, or set that key to %s in its own file", c.Edge, mode, needs)
	}
	request, err := http.NewRequestWithContext(ctx, c.Method, c.Path, bytes.NewReader(c.Body))
	if err != nil {
		return fleet.Refusal(http.StatusBadRequest, "%v", err)
	}
	advice := "narrow the request, or run the command on the edge"
	if needs == fleet.Manage {
		c.Audit(a.node.log).Info("change requested by the core")
		defer a.node.retryUpstreams() // and reports the new state
		advice = "the change itself was made"
	}
	w := &responseBuffer{header: http.Header{}}
	a.routes.ServeHTTP(w, request)
	r := fleet.NewResponse(cmp.Or(w.status, http.StatusOK), w.body)
	if w.overflow || len(r.Packed) > fleet.MaxPackedResponse {
		return fleet.Refusal(http.StatusInsufficientStorage, "the response exceeds %s, or %s compressed; %s", units.Size(fleet.MaxResponse), units.Size(fleet.MaxPackedResponse), advice)
	}
	size := int64(len(r.Packed))
	essential := size <= smallResponse && (needs == fleet.Manage || c.Path == fleet.OverlayRoute)
	if !essential && !a.affords(size) {
		return fleet.Refusal(http.StatusInsufficientStorage, "the response of %s would leave too little of the edge's daily budget; %s", units.Size(size), advice)
	}
	return r
}

// affords reports whether a response leaves the edge enough budget to stay connected.
func (a *agent) affords(bytes int64) bool {
	for _, u := range a.node.sidecar.Load().Monitor.Snapshot().Upstreams {
		if u.DailyBudget > 0 && u.DailyBudget-u.UsedToday-bytes < max(bytes, u.DailyBudget/budgetReserve) && isCore(a.config.Load().Sidecar.Upstreams[u.Name]) {
			return false
		}
	}
	return true
}

// isCore reports whether an upstream is the core that enrolls the edge. Its certificate proves that.
func isCore(u configs.Upstream) bool {
	return u.Kind == configs.KindRocketMQ && gateway.IsEnrolled(u.URL)
}

// A responseBuffer is an http.ResponseWriter that keeps up to fleet.MaxResponse bytes.
type responseBuffer struct {
	header   http.Header
	status   int
	body     []byte
	overflow bool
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
