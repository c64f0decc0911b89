// Package agent is the edge's side of a fleet. An Identity is the edge's membership, from joining a core on. An Agent
// serves the calls of that core, and applies, tests and saves the configuration overlays that the core rolls out.
package agent

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/control"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/spool/segment"
)

const (
	// budgetReserve divides the daily budget into the part that responses leave, so that the core can still raise it.
	budgetReserve = 20
	// smallResponse is the size up to which the result of a change or an order may use that reserve.
	smallResponse = 4 << 10
)

// An Agent serves the calls of the core that has enrolled the edge, with the handlers of the control socket.
type Agent struct {
	process  Process
	storeDir string
	fs       segment.FS // may be nil
	log      *slog.Logger
	routes   http.ServeMux
	config   atomic.Pointer[configs.Config] // in force; unlike Process.Config it never waits
	overlays atomic.Pointer[Overlays]       // of the latest sidecar; nil before the first
	unusable atomic.Pointer[error]          // why the saved overlay is not in force; nil if it is
	recent   recentLog
}

// New returns the agent of a process, after it has put the overlay in the sidecar's store into force.
// The store is in storeDir on fsys, which is nil for the host's file system.
func New(process Process, storeDir string, fsys segment.FS) (*Agent, error) {
	a := &Agent{process: process, storeDir: storeDir, fs: fsys}
	if err := a.restoreOverlay(); err != nil {
		return nil, err
	}
	a.config.Store(process.Config())
	return a, nil
}

// SetConfig tells the agent of a configuration that the process has put into force.
func (a *Agent) SetConfig(c *configs.Config) { a.config.Store(c) }

// LogWriter returns a writer that keeps the last lines of the process's log for the core. Each Write is one line.
func (a *Agent) LogWriter() io.Writer { return &a.recent }

// Attach gives the agent the process's control API and logger, which can be built only after New has applied the
// overlay. Call it once, before OpenOverlays and Serve.
func (a *Agent) Attach(controlAPI http.Handler, log *slog.Logger) {
	a.log = log
	a.routes.Handle("/", controlAPI)
	a.routes.HandleFunc(fleet.ConfigRoute, func(w http.ResponseWriter, _ *http.Request) { control.Answer(w, Show(a.config.Load())) })
	a.routes.HandleFunc(fleet.LogRoute, func(w http.ResponseWriter, r *http.Request) {
		lines, _ := strconv.Atoi(r.URL.Query().Get("lines")) // 0 means all
		control.Answer(w, a.recent.last(lines))
	})
	a.routes.Handle("GET "+fleet.OverlayRoute, withOverlays(a, (*Overlays).serveOutcome))
	a.routes.Handle("POST "+fleet.OverlayRoute, withOverlays(a, (*Overlays).serveOrder))
	a.routes.Handle(fleet.OverlayDiffRoute, withOverlays(a, (*Overlays).serveDiff))
}

// State implements fleet.Agent.
func (a *Agent) State() (mode fleet.Mode, has fleet.Config) {
	mode = fleet.Mode(a.config.Load().Sidecar.Remote)
	if o := a.overlays.Load(); o != nil && mode == fleet.Manage {
		has = o.outcome().Config
	}
	return mode, has
}

// Serve implements fleet.Agent.
func (a *Agent) Serve(ctx context.Context, c fleet.Call) fleet.Response {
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
		c.Audit(a.log).Info("change requested by the core")
		defer a.process.RetryUpstreams() // and reports the new state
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
func (a *Agent) affords(bytes int64) bool {
	for _, u := range a.process.Monitor().Snapshot().Upstreams {
		if u.DailyBudget > 0 && u.DailyBudget-u.UsedToday-bytes < max(bytes, u.DailyBudget/budgetReserve) && IsCore(a.config.Load().Sidecar.Upstreams[u.Name]) {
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

func (w *responseBuffer) Header() http.Header { return w.header }

func (w *responseBuffer) WriteHeader(status int) { w.status = status }

func (w *responseBuffer) Write(p []byte) (int, error) {
	w.overflow = w.overflow || len(w.body)+len(p) > fleet.MaxResponse
	if !w.overflow {
		w.body = append(w.body, p...)
	}
	return len(p), nil
}
