package agent

import (
	"errors"

	"github.com/sluicemq/sluice/cmd/internal/reload"
	"github.com/sluicemq/sluice/configs"
	"github.com/sluicemq/sluice/internal/text/redact"
	"github.com/sluicemq/sluice/sidecar"
	"github.com/sluicemq/sluice/sidecar/status"
)

// A Process is the running edge to which an Agent applies configurations. Its methods must be safe for concurrent use.
// The agent calls ForwardingSettings and Sidecar during a reload, so they must not wait for one.
type Process interface {
	// Config returns the configuration in force. It may wait for a reload.
	Config() *configs.Config
	// SetOverlay replaces the overlay of that configuration, as reload.Reloader.SetOverlay does. It fails with
	// reload.ErrBusy or ErrNotInSync if the same step may succeed later.
	SetOverlay(reload.OverlayStep) (reload.Outcome, error)
	// ForwardingSettings returns the streams, lanes, downlinks and upstreams that a configuration would give the
	// sidecar. The upstreams have no senders.
	ForwardingSettings(*configs.Config) sidecar.Settings
	// Sidecar returns the sidecar that is serving, or nil if the host is not the master of its pair.
	Sidecar() *sidecar.Sidecar
	// Monitor returns the monitor of that sidecar, or else of its standby.
	Monitor() *status.Monitor
	// Values returns the variables and logins of the process's configurations.
	Values() *redact.Values
	// RetryUpstreams makes the sidecar contact its upstreams at once, which also reports the edge's state to the core.
	RetryUpstreams()
}

// ErrNotInSync means that a Process cannot apply a configuration yet, because its saves wait for slaves.
var ErrNotInSync = errors.New("the master cannot save its state until enough slaves are in sync")
