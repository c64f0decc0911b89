package node

import (
	"net/http"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/control"
	"github.com/sluicemq/sluice/sidecar/status"
)

// SimulationRoute is the control route that takes a reload.Experiment, and returns a SimulationBasis.
// Like ContactRoute it has secrets, so only the control socket serves it.
const SimulationRoute = "/v1/simulation"

// A SimulationBasis is the configuration for which 'sluice simulate' estimates.
type SimulationBasis struct {
	Sidecar  configs.Sidecar `json:"sidecar"`
	Overlaid bool            `json:"overlaid"`
	// AsRunning says that the running sidecar forwards by the same settings, so that the bytes of its links apply.
	AsRunning  bool           `json:"as_running"`
	LastChange *status.Report `json:"last_change"` // see status.Monitor
}

func (n *Node) simulationBasis(r *http.Request) (any, error) {
	var e reload.Experiment
	if err := control.Read(r, &e); err != nil {
		return nil, err
	}
	c, err := n.reloader.Try(e)
	if err != nil {
		return nil, control.Errorf(http.StatusBadRequest, "%v", err)
	}
	differs := configs.Diff(n.Config(), c).Touch("sidecar.streams", "sidecar.routes", "sidecar.upstreams", "sidecar.downlinks")
	return SimulationBasis{c.Sidecar, c.OverlayBase() != "", !differs, n.sidecar.Load().Monitor.LastChange.Load()}, nil
}
