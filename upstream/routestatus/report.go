package routestatus

import (
	"fmt"
	"slices"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

// A Report describes a store and its routes. Its parts are read one after the other,
// so their figures need not add up exactly while messages flow.
type Report struct {
	Status   storestatus.Verdict `json:"status"`
	Reason   string              `json:"reason,omitempty"` // the first of Problems
	Problems []string            `json:"problems"`         // what an operator should know, the worst first
	Health   health.List         `json:"health"`           // the problems with their codes and fixes, in the same order
	Edge     string              `json:"edge,omitempty"`   // the id by which upstreams know this sidecar
	Time     time.Time           `json:"time"`
	Uptime   time.Duration       `json:"uptime_ns"`

	// Over all lanes: a message that goes to two upstreams counts twice.
	Backlog int64 `json:"backlog"`
	Outlook
	Unsorted int64 `json:"unsorted"` // bytes of the log that are not yet counted in any backlog
	// FullIn estimates when the store or a stream reaches a limit. It is nil while no backlog grows.
	FullIn *time.Duration `json:"full_in_ns,omitempty"`

	Undelivered *undelivered.Summary `json:"undelivered,omitempty"` // nil on a standby; see Remaining

	Upstreams   []Upstream             `json:"upstreams"`
	Lanes       []Lane                 `json:"lanes"`
	Orphans     []lanes.Orphan         `json:"orphans,omitempty"`
	Unrouted    Unrouted               `json:"unrouted"`
	Streams     []streams.StreamStatus `json:"streams"`
	Gaps        Gaps                   `json:"gaps"`
	DeadLetters deadletters.Status     `json:"dead_letters"`
	Delayed     Delayed                `json:"delayed"`
	Spool       storestatus.Spool      `json:"spool"`

	Replication *replica.Status `json:"replication,omitempty"` // nil without replication

	problems health.List // in the order of their parts
	ofRoutes health.List // those of upstreams and lanes
}

// An Outlook sums up lanes, and says when they will have caught up.
type Outlook struct {
	BacklogBytes int64          `json:"backlog_bytes"`
	OldestAge    time.Duration  `json:"oldest_age_ns"`
	Rate         float64        `json:"rate"`     // messages that leave, per second
	Inflow       float64        `json:"inflow"`   // messages that come, per second
	Drain        *time.Duration `json:"drain_ns"` // nil: never, at these rates
}

// An Upstream is a link, with the sum of its lanes.
type Upstream struct {
	lanes.UpstreamStatus
	Outlook
}

// Forgotten counts the messages that the upstream acknowledged and no longer knows of.
func (u *Upstream) Forgotten() (messages int64) {
	for _, r := range u.Sender.Ranges {
		if r.Cause == forward.CauseUpstreamLost {
			messages += r.Messages()
		}
	}
	return messages
}

// A Lane is one topic on its way to one upstream. See Outlook for its own fields.
type Lane struct {
	lanes.LaneStatus
	Inflow float64        `json:"inflow"`
	Drain  *time.Duration `json:"drain_ns"`
}

// Gaps counts the records of lost messages.
type Gaps struct {
	Records int64  `json:"records"` // since the store was made
	Waiting int    `json:"waiting"` // not yet in their topic
	Error   string `json:"error,omitempty"`
}

// AddProblems adds those of further parts, and sums all of them up.
func (r *Report) AddProblems(parts ...health.Part) {
	r.problems = health.Gather(append([]health.Part{r.problems}, parts...)...)
	r.Health = slices.Clone(r.problems)
	verdict, reason, lines := r.Health.Summarize()
	r.Status = storestatus.Verdict(verdict)
	r.Reason = reason
	r.Problems = lines
}

// HasFailed reports whether an upstream has a problem with a Failure. A decoded report does not know that.
func (r *Report) HasFailed(upstream string) bool {
	return slices.ContainsFunc(r.ofRoutes, func(p health.Problem) bool { return p.Subject == upstream && p.Failure != "" })
}

// Line is the report in one line, as for systemd's STATUS.
func (r *Report) Line() string {
	line := string(r.Status)
	if r.Forwards() {
		line += fmt.Sprintf(", backlog %d", r.Backlog)
	}
	if r.Reason != "" {
		line += ": " + r.Reason
	}
	return line
}

// Forwards reports whether the report is that of a store with lanes. A standby does not know the backlog,
// and lacks the default stream that every other report has.
func (r *Report) Forwards() bool { return r.Replication == nil || len(r.Streams) > 0 }

// Drained reports whether no undelivered message is in transit. Those that wait for an operator do not count;
// Remaining has all.
func (r *Report) Drained() bool { return r.Undelivered != nil && !r.Undelivered.InTransit() }
