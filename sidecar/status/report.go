package status

import (
	"fmt"
	"time"

	"github.com/sluicemq/sluice/internal/cluster/replica"
	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/internal/observe/storestatus"
	"github.com/sluicemq/sluice/internal/sched/membudget"
	"github.com/sluicemq/sluice/sidecar/downlink"
	"github.com/sluicemq/sluice/sidecar/ingest"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/forward"
	"github.com/sluicemq/sluice/upstream/lanes"
	"github.com/sluicemq/sluice/upstream/streams"
	"github.com/sluicemq/sluice/upstream/undelivered"
)

// A Verdict sums up a report in one word.
type Verdict string

// The verdicts, from the best to the worst.
const (
	OK       Verdict = "ok"
	Degraded Verdict = "degraded" // there are problems, and the spool takes messages unless it is a slave's
	Standby  Verdict = "standby"  // a slave that follows its master
	Refusing Verdict = "refusing" // the spool takes no messages
	Stuck    Verdict = "stuck"    // the process does not get on, and should be restarted
)

// A Report is the body of GET /v1/status. Its parts are read one after the other,
// so their figures need not add up exactly while messages flow.
type Report struct {
	Status   Verdict       `json:"status"`
	Reason   string        `json:"reason,omitempty"` // the first of Problems
	Problems []string      `json:"problems"`         // what an operator should know, the worst first
	Health   health.List   `json:"health"`           // the problems with their codes and fixes, in the same order
	Edge     string        `json:"edge,omitempty"`   // the id by which upstreams know this sidecar
	Time     time.Time     `json:"time"`
	Uptime   time.Duration `json:"uptime_ns"`

	Accepted int64 `json:"accepted"` // messages since the start
	Refused  int64 `json:"refused"`
	Repeated int64 `json:"repeated"` // sent again, and not stored again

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
	Doors       []ingest.DoorStatus    `json:"doors"`
	Downlinks   []downlink.Status      `json:"downlinks"`
	Spool       Spool                  `json:"spool"`
	Memory      []membudget.Usage      `json:"memory,omitempty"` // the shares of the process's memory budget

	Replication *replica.Status `json:"replication,omitempty"` // nil without replication

	groupLetters   groupDeadLetters
	unacknowledged func() map[string]int64 // called only for metrics, so that probes do not read all offsets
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

// Spool has the figures of the store; see spool.Stats.
type Spool storestatus.Spool

// Line is the report in one line, as for systemd's STATUS.
func (r *Report) Line() string {
	line := string(r.Status)
	if r.forwards() {
		line += fmt.Sprintf(", backlog %d", r.Backlog)
	}
	if r.Reason != "" {
		line += ": " + r.Reason
	}
	return line
}

// forwards reports whether the report is that of a sidecar with lanes. A standby does not know the backlog,
// and lacks the default stream that every other report has.
func (r *Report) forwards() bool { return r.Replication == nil || len(r.Streams) > 0 }

// Drained reports whether no undelivered message is in transit. Those that wait for an operator do not count;
// Remaining has all.
func (r *Report) Drained() bool { return r.forwards() && !r.Remaining().InTransit() }
