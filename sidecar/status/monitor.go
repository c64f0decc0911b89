// Package status says what is true of a sidecar: the report on its store and routes, with its inputs, downlinks and
// local consumers, as JSON, text and Prometheus metrics. See docs/operate.md.
package status

import (
	"sync/atomic"

	"github.com/sluicemq/sluice/broker"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/rocketmq/errcode"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/routestatus"
)

// Sources are what a Monitor asks besides the routes, concurrently. None may wait for a disk.
// A function that is nil stands for a part that has nothing to say.
type Sources struct {
	Totals    func() broker.Totals
	Doors     func() []ingest.DoorStatus
	Downlinks func() []downlink.Status
	Memory    func() []membudget.Usage
	// Unacknowledged counts popped messages by consumer group.
	Unacknowledged func() map[string]int64
	// GroupDeadLetters counts the messages that local consumer groups have failed to consume.
	GroupDeadLetters func() map[string]int64
}

func ask[T any](source func() T) (answer T) {
	if source != nil {
		answer = source()
	}
	return answer
}

// A Monitor makes a sidecar's reports. Its probes are those of the routes. It is safe for concurrent use.
type Monitor struct {
	*routestatus.Monitor
	from Sources
	// LastChange is the report at the last change of the sidecar's settings, or nil. Whoever changes them stores it.
	LastChange atomic.Pointer[Report]
}

// New returns a Monitor that adds to the reports of routes.
func New(routes *routestatus.Monitor, from Sources) *Monitor {
	return &Monitor{Monitor: routes, from: from}
}

// Report asks all parts.
func (m *Monitor) Report() *Report { return m.complete(m.Monitor.Report()) }

// Snapshot is Report for callers that do not change its lists, which concurrent calls share.
func (m *Monitor) Snapshot() *Report { return m.complete(m.Monitor.Snapshot()) }

func (m *Monitor) complete(routes *routestatus.Report) *Report {
	totals := ask(m.from.Totals)
	r := &Report{
		Report: *routes, Accepted: totals.Stored, Refused: totals.Refused, Repeated: totals.Repeated,
		Doors: ask(m.from.Doors), Downlinks: ask(m.from.Downlinks), Memory: ask(m.from.Memory),
		groupLetters: rankGroups(ask(m.from.GroupDeadLetters)), unacknowledged: m.from.Unacknowledged,
	}
	parts := []health.Part{r.groupLetters}
	for _, input := range r.Doors {
		parts = append(parts, input)
	}
	for _, link := range r.Downlinks {
		if !sharesOutage(link, routes) {
			parts = append(parts, link)
		}
	}
	r.AddProblems(parts...)
	return r
}

// sharesOutage reports whether a downlink is offline together with its upstream, whose problem then stands for both.
// A missing permission is the downlink's own problem.
func sharesOutage(d downlink.Status, routes *routestatus.Report) bool {
	isDenied := errcode.ReasonOf(health.Gather(d).Failure()) == errcode.Denied
	return d.State == downlink.Offline && !isDenied && routes.HasFailed(d.Upstream)
}
