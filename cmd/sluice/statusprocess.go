package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/internal/controller"
	"github.com/sluicemq/sluice/internal/replica"
	"github.com/sluicemq/sluice/sidecar/status"
)

// A processStatus is what 'sluice status' shows: a sidecar's report, a broker's replication and a controller, as
// far as the process has them.
type processStatus struct {
	// Status and Reason are those of the first of these parts that is not ok. A controller's problem also
	// overrides standby, and makes the other parts at most degraded.
	Status status.Verdict `json:"status"`
	Reason string         `json:"reason,omitempty"`
	*status.Report
	Broker     *replica.Status    `json:"broker_replication,omitempty"`
	Controller *controller.Status `json:"controller,omitempty"`
}

func fetchStatus(ctx context.Context, ctl *controlFlags) (*processStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	p := new(processStatus)
	noSidecar := ctl.call(ctx, http.MethodGet, "/v1/status", nil, &p.Report)
	if noSidecar != nil && !isNotServed(noSidecar) {
		return nil, noSidecar
	}
	if p.Report == nil || p.Replication == nil {
		if err := ctl.call(ctx, http.MethodGet, replica.StatusRoute, nil, &p.Broker); err != nil && !isNotServed(err) {
			return nil, err
		}
	}
	if err := ctl.call(ctx, http.MethodGet, controller.StatusRoute, nil, &p.Controller); err != nil && !isNotServed(err) {
		return nil, err
	}
	if p.Report == nil && p.Broker == nil && p.Controller == nil {
		return nil, noSidecar
	}
	p.Status, p.Reason = p.verdict()
	return p, nil
}

func (p *processStatus) verdict() (verdict status.Verdict, reason string) {
	if p.Report == nil && p.Broker == nil {
		return controllerVerdict(p.Controller)
	}
	verdict = status.OK
	if p.Report != nil {
		verdict, reason = p.Report.Status, p.Report.Reason
	}
	if p.Broker != nil && verdict == status.OK {
		verdict, reason = brokerVerdict(p.Broker)
	}
	if p.Controller != nil && (verdict == status.OK || verdict == status.Standby) {
		if v, why := controllerVerdict(p.Controller); v != status.OK {
			return status.Degraded, why
		}
	}
	return verdict, reason
}

// brokerVerdict judges a replicated broker by the rules for a replicated sidecar.
func brokerVerdict(s *replica.Status) (verdict status.Verdict, reason string) {
	behind := slices.IndexFunc(s.Slaves, func(slave replica.SlaveStatus) bool { return !slave.Connected || !slave.InSync && !s.Async })
	switch {
	case s.State == replica.Following && s.Problem == "":
		return status.Standby, status.NotServing(s).Error()
	case !s.Ready():
		return status.Refusing, status.NotServing(s).Error()
	case s.Problem != "":
		return status.Degraded, s.Problem
	case behind >= 0:
		return status.Degraded, fmt.Sprintf("the slave at %s is %s", s.Slaves[behind].Address, slaveTrouble(s.Slaves[behind]))
	case len(s.Warnings) > 0:
		return status.Degraded, s.Warnings[0]
	}
	return status.OK, ""
}

func slaveTrouble(s replica.SlaveStatus) string {
	if s.Connected {
		return "not in sync"
	}
	return "not connected"
}

// check returns an error unless the process serves without problems or is a slave that follows its master.
func (p *processStatus) check() error {
	if p.Status == status.OK || p.Status == status.Standby {
		return nil
	}
	return fmt.Errorf("%s: %s", p.Status, printable(p.Reason))
}

func (p *processStatus) render(view *status.View) string {
	var parts []string
	if p.Report != nil {
		parts = append(parts, view.Render(p.Report))
	}
	switch {
	case p.Broker != nil && p.Report == nil:
		parts = append(parts, fmt.Sprintf("Status   %s (broker)\n%s", p.Status, renderReplica(p.Broker)))
	case p.Broker != nil:
		verdict, _ := brokerVerdict(p.Broker)
		parts = append(parts, fmt.Sprintf("Broker   %s\n%s", verdict, renderReplica(p.Broker)))
	}
	switch {
	case p.Controller != nil && len(parts) == 0:
		parts = append(parts, fmt.Sprintf("Status   %s (controller)\n%s", p.Status, renderController(p.Controller)))
	case p.Controller != nil:
		text := fmt.Sprintf("Voter    %s\n", controllerSummary(p.Controller))
		if _, reason := controllerVerdict(p.Controller); reason != "" {
			text += fmt.Sprintf("Problem  %s\n", printable(reason))
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, "\n")
}
