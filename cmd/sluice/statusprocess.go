package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/replica"
	"github.com/sluicemq/sluice/sidecar/status"
)

// A processStatus is what 'sluice status' shows: a sidecar's report, a broker's replication, or both.
type processStatus struct {
	// Status and Reason are the sidecar's, unless it is ok and the broker is not.
	Status status.Verdict `json:"status"`
	Reason string         `json:"reason,omitempty"`
	*status.Report
	Broker *replica.Status `json:"broker_replication,omitempty"`
}

func fetchStatus(ctx context.Context, ctl *controlFlags) (*processStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	p, report, broker := &processStatus{Status: status.OK}, new(status.Report), new(replica.Status)
	noSidecar := ctl.call(ctx, http.MethodGet, "/v1/status", nil, report)
	if noSidecar == nil {
		p.Status, p.Reason, p.Report = report.Status, report.Reason, report
	} else if !isNotServed(noSidecar) {
		return nil, noSidecar
	}
	if report.Replication != nil {
		return p, nil
	}
	if err := ctl.call(ctx, http.MethodGet, replica.StatusRoute, nil, broker); isNotServed(err) {
		return p, noSidecar
	} else if err != nil {
		return nil, err
	}
	if p.Broker = broker; p.Status == status.OK {
		p.Status, p.Reason = brokerVerdict(broker)
	}
	return p, nil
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
	switch {
	case p.Broker == nil:
		return view.Render(p.Report)
	case p.Report == nil:
		return fmt.Sprintf("Status   %s (broker)\n%s", p.Status, renderReplica(p.Broker))
	}
	verdict, _ := brokerVerdict(p.Broker)
	return fmt.Sprintf("%s\nBroker   %s\n%s", view.Render(p.Report), verdict, renderReplica(p.Broker))
}
