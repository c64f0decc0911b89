package status

import (
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// A Report is the body of GET /v1/status.
type Report struct {
	routestatus.Report

	Accepted int64 `json:"accepted"` // messages since the start
	Refused  int64 `json:"refused"`
	Repeated int64 `json:"repeated"` // sent again, and not stored again

	Doors     []ingest.DoorStatus `json:"doors"`
	Downlinks []downlink.Status   `json:"downlinks"`
	Memory    []membudget.Usage   `json:"memory,omitempty"` // the shares of the process's memory budget

	groupLetters   groupDeadLetters
	unacknowledged func() map[string]int64 // called only for metrics, so that probes do not read all offsets
}
