// Package agent is the edge's side of a fleet. An Identity is the edge's membership, from joining a core on. An Agent
// serves the calls of that core, and applies, tests and saves the configuration overlays that the core rolls out.
// It reaches the running node only through the interface Process.
//
// No mutex of the package is held across a call to the Process.
package agent

import (
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/spool/segment"
)

// An Agent serves the calls of the core that has enrolled the edge, with the handlers of the control socket.
type Agent struct {
	process      Process
	storeDir     string
	fs           segment.FS // may be nil
	log          *slog.Logger
	routes       http.ServeMux
	config       atomic.Pointer[configs.Config] // the configuration in force; unlike Process.Config, reading it never waits
	overlays     atomic.Pointer[Overlays]       // those of the latest sidecar; nil before the first one
	overlayError atomic.Pointer[error]          // why the saved overlay is not in force; nil if it is
	recent       recentLog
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
func (a *Agent) SetConfig(c *configs.Config) {
	a.config.Store(c)
	if o := a.overlays.Load(); o != nil && o.attempt.Load() == nil {
		o.changed.Notify()
	}
}

// LogWriter returns a writer that keeps the last lines of the process's log for the core. Each Write is one line.
func (a *Agent) LogWriter() io.Writer { return &a.recent }

// Attach gives the agent the process's control API and logger, which can be built only after New has applied the
// overlay. Call it once, before OpenOverlays and Serve.
func (a *Agent) Attach(controlAPI http.Handler, log *slog.Logger) {
	a.log = log
	a.routes.Handle("/", controlAPI)
	a.routes.HandleFunc(fleet.ConfigRoute, func(w http.ResponseWriter, _ *http.Request) { control.Answer(w, Show(a.config.Load().Unexpanded())) })
	a.routes.HandleFunc(fleet.LogRoute, func(w http.ResponseWriter, r *http.Request) {
		lines, _ := strconv.Atoi(r.URL.Query().Get("lines")) // 0 means all
		control.Answer(w, a.recent.last(lines))
	})
	a.routes.Handle("GET "+fleet.OverlayRoute, withOverlays(a, (*Overlays).serveOutcome))
	a.routes.Handle("POST "+fleet.OverlayRoute, withOverlays(a, (*Overlays).serveOrder))
	a.routes.Handle(fleet.OverlayDiffRoute, withOverlays(a, (*Overlays).serveDiff))
}

// State implements fleet.Agent. It returns the value of sidecar.remote and, if the core manages the edge, the
// versions of its overlay.
func (a *Agent) State() (mode fleet.Mode, versions fleet.Config) {
	mode = fleet.Mode(a.config.Load().Sidecar.Remote)
	if o := a.overlays.Load(); o != nil && mode == fleet.Manage {
		versions = o.outcome().Config
	}
	return mode, versions
}
