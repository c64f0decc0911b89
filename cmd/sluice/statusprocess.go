package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sluicemq/sluice/cmd/internal/monitor"
	"github.com/sluicemq/sluice/internal/fleet"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/sched/wake"
	"github.com/sluicemq/sluice/internal/text/units"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

func fetchStatus(ctx context.Context, ctl *controlFlags) (*monitor.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	r := new(monitor.Report)
	return r, ctl.call(ctx, http.MethodGet, "/v1/status", nil, r)
}

// awaitStatus is fetchStatus that gives a process which has just started time for its first contact with its peers.
func awaitStatus(ctx context.Context, ctl *controlFlags) (*monitor.Report, error) {
	const limit, pause = 3 * time.Second, 50 * time.Millisecond
	for began := time.Now(); ; {
		r, err := fetchStatus(ctx, ctl)
		if err != nil || !isStarting(r) || time.Since(began) > limit || !wake.Sleep(ctx, pause) {
			return r, err
		}
	}
}

// isStarting reports whether a first contact with a peer has neither succeeded nor failed.
func isStarting(r *monitor.Report) bool {
	routes := r.Forwarding()
	verifying := routes != nil && slices.ContainsFunc(routes.Upstreams, func(u routestatus.Upstream) bool { return u.Verifying })
	return verifying || r.Health.Has(health.Starting)
}

// checkStatus returns an error unless the process serves without problems or is a slave that follows its master.
func checkStatus(r *monitor.Report) error {
	if r.Status == storestatus.OK || r.Status == storestatus.Standby {
		return nil
	}
	return fmt.Errorf("%s: %s", r.Status, printable(r.Health.At(0, r.Reason).Explain().Sentence))
}

// renderStatus returns the verdict and the problems of a process, and a paragraph for each role.
func renderStatus(r *monitor.Report, view *status.View) string {
	var out strings.Builder
	if r.Sidecar != nil {
		out.WriteString(view.Render(r.Sidecar))
	} else {
		fmt.Fprintf(&out, "Status   %s (%s)\n", r.Status, strings.Join(r.Roles, ", "))
		out.WriteString(view.RenderProblems(r.Health, r.Problems))
	}
	if r.Broker != nil {
		out.WriteString("\n" + renderBroker(r.Broker))
	}
	if r.BrokerReplication != nil {
		out.WriteString(renderReplica(r.BrokerReplication))
	}
	if r.Broker != nil && r.Broker.Forwarding != nil {
		out.WriteString("\n" + view.View.Render(r.Broker.Forwarding))
	}
	if n := r.Namesrv; n != nil {
		fmt.Fprintf(&out, "\nNamesrv  brokers %d, topics %d, connections %d\n", n.Brokers, n.Topics-n.SystemTopics, n.Connections)
	}
	if g := r.Gateway; g != nil {
		fmt.Fprintf(&out, "\nGateway  tunnels %d, opened %d, targets unreachable %d, unknown %d\n",
			g.Tunnels, g.Opened, g.Rejected["unreachable"], g.Rejected["unknown_target"])
	}
	switch {
	case r.Controller == nil:
	case r.Sidecar == nil && r.Broker == nil:
		out.WriteString("\n" + renderController(r.Controller))
	default:
		fmt.Fprintf(&out, "\nVoter    %s\n", controllerSummary(r.Controller))
	}
	return out.String()
}

func renderBroker(b *monitor.Broker) string {
	var out strings.Builder
	fmt.Fprintf(&out, "Broker   %s, %s; topics %d, groups %d, connections %d\n",
		printable(b.Name), b.Status, b.Topics-b.SystemTopics, b.Groups-b.SystemGroups, b.Connections)
	if b.Edges != nil {
		fmt.Fprintf(&out, "Edges    %s\n", edgeSummary(b.Edges))
	}
	fmt.Fprintf(&out, "Traffic  in %d (%s), out %d (%s), rejected %d, denied %d\n",
		b.MessagesIn, units.Size(b.BytesIn), b.MessagesOut, units.Size(b.BytesOut), b.Rejected, b.Denied)
	fmt.Fprintf(&out, "Waiting  group lag %d, dead letters %d, delayed %d, half messages %d\n", b.Lag, b.DeadLetters, b.Delayed, b.HalfMessages)
	fmt.Fprintf(&out, "Store    %s, %s free on its disk\n", units.Size(b.Spool.Bytes), units.Size(b.Spool.DiskFree))
	if b.Spool.ReservedBytes > 0 {
		fmt.Fprintf(&out, "         %s of messages; the rest is reserved\n", units.Size(b.Spool.Bytes-b.Spool.ReservedBytes))
	}
	return out.String()
}

// edgeSummary says how many edges need attention, the most urgent causes, and what waits at the edges.
func edgeSummary(t *fleet.Totals) string {
	const maxCauses = 3
	line := fmt.Sprintf("listed %d, undelivered there %d, needing attention %d", t.Edges, t.Undelivered, t.Attention)
	var causes []string
	for _, c := range t.Causes[:min(len(t.Causes), maxCauses)] {
		causes = append(causes, fmt.Sprintf("%s %d", printable(c.Code), c.Edges))
	}
	if len(causes) > 0 {
		line += " (" + strings.Join(causes, ", ") + ")"
	}
	if t.Unreported > 0 {
		line += fmt.Sprintf(", not reporting to this broker %d", t.Unreported)
	}
	if t.Attention+t.Unreported > 0 {
		line += "; see 'sluice edge list'"
	}
	return line
}
