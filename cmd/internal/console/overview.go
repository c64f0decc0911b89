package console

import (
	"context"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/cmd/internal/serving"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

func (c *Console) overview(r *request) (any, error) {
	if err := r.requireStatus(); err != nil {
		return nil, err
	}
	return c.describe(r.Context(), c.o.Summary()), nil
}

func (c *Console) describe(ctx context.Context, report *monitor.Report) *Overview {
	o := &Overview{Time: report.Time, Uptime: report.Uptime, Status: report.Status, Problems: explainProblems(report)}
	if report.Sidecar != nil {
		o.Sidecar = sidecarOverview(report.Sidecar)
	}
	if report.Broker != nil {
		o.Broker = c.brokerOverview(ctx, report.Broker)
	}
	if n := report.Namesrv; n != nil {
		o.Namesrv = &NamesrvOverview{Brokers: n.Brokers, Topics: n.Topics - n.SystemTopics}
	}
	return o
}

func (c *Console) brokerOverview(ctx context.Context, b *monitor.Broker) *BrokerOverview {
	if !c.o.Broker.Use(ctx, func(context.Context, serving.Broker) {}) {
		return &BrokerOverview{Unavailable: c.o.Unavailable(brokerStore).Error()}
	}
	o := &BrokerOverview{
		Name: b.Name, Cluster: c.o.Cluster, Stored: b.MessagesIn, StoredBytes: b.BytesIn, Rejected: b.Rejected,
		Pulled: b.MessagesOut, PulledBytes: b.BytesOut, Lag: b.Lag, Connections: b.Connections, Spool: spoolOf(&b.Spool),
	}
	if b.Forwarding != nil {
		o.Forwarding = new(forwardingOf(b.Forwarding))
	}
	return o
}

func sidecarOverview(r *status.Report) *SidecarOverview {
	s := &SidecarOverview{
		Edge: r.Edge, Uptime: r.Uptime, Accepted: r.Accepted, Rejected: r.Refused, Forwarding: forwardingOf(&r.Report),
		Spool: spoolOf(&r.Spool), Inputs: r.Doors, Downlinks: explainDownlinks(r.Downlinks),
		Streams: r.Streams, Notes: r.Notes(),
	}
	if r.Replication != nil && len(r.Streams) == 0 { // every serving sidecar has the default stream
		s.Unavailable = storestatus.NotServing(r.Replication).Error()
	}
	return s
}

func forwardingOf(r *routestatus.Report) Forwarding {
	s := Forwarding{Backlog: r.Backlog, Outlook: r.Outlook, Upstreams: []Upstream{}, Unrouted: r.Unrouted.Messages, Gaps: r.Gaps.Records}
	for i := range r.Upstreams {
		u := &r.Upstreams[i]
		s.Forwarded += u.Forwarded
		s.Upstreams = append(s.Upstreams, Upstream{
			Name: u.Name, State: u.State, Since: u.Since, LastError: u.LastError, LastAccepted: u.LastAccepted,
			Forwarded: u.Forwarded, Backlog: u.Backlog, Outlook: u.Outlook, Why: health.ExplainError(u.LastError),
		})
	}
	for _, u := range r.DeadLetters.Upstreams {
		s.DeadLetters += u.Refused + u.Held + u.Replaying
	}
	return s
}

func spoolOf(s *storestatus.Spool) Spool {
	return Spool{Writable: s.Writable, Bytes: s.Bytes, Reserved: s.ReservedBytes, MaxBytes: s.MaxBytes, DiskFree: s.DiskFree}
}
