package downlink

import (
	"cmp"
	"time"

	"github.com/sluicemq/sluice/internal/observe/health"
	"github.com/sluicemq/sluice/protocol"
)

// A State says in one word how a downlink does.
type State string

// The states of a downlink.
const (
	Online  State = "online"  // the upstream answers, and what it has is stored here
	Offline State = "offline" // the upstream cannot be reached, or refuses the subscription
	Blocked State = "blocked" // the local topic takes no messages now
)

// States lists all states.
func States() []State { return []State{Online, Offline, Blocked} }

// Status describes one downlink. Counts are of messages, since the start.
type Status struct {
	Name      string    `json:"name"`
	Upstream  string    `json:"upstream"`
	Group     string    `json:"group"`
	Topic     string    `json:"topic"`            // the local one, or a pattern
	Topics    *int64    `json:"topics,omitempty"` // how many match the pattern; nil without one
	State     State     `json:"state"`
	Since     time.Time `json:"since"`
	LastError string    `json:"last_error,omitempty"` // why it is not online
	Pending   int64     `json:"pending"`              // upstream, when it last answered
	Stored    int64     `json:"stored"`
	Expired   int64     `json:"expired"` // their time to live was over, upstream or before a local reader got them
	Looped    int64     `json:"looped"`  // this edge had sent them up
	Refused   int64     `json:"refused"` // they can never be stored here
	Missed    int64     `json:"missed"`  // they were gone before they were fetched; with Tags, an upper bound

	reason protocol.Reason // of LastError
}

var (
	// downlinkOffline is reported when a downlink fails, and its upstream is not known to be offline.
	downlinkOffline = health.Kind{Code: "downlink-offline", Severity: health.Degraded,
		Fix: "Check the upstream, that the topic or stream exists, and that the user may subscribe to it."}
	// downlinkBlocked is reported when a downlink's local topic rejects messages, usually because its stream is full.
	downlinkBlocked = health.Kind{Code: "downlink-blocked", Severity: health.Degraded,
		Fix: "Consume the local topic, or raise the limit of its stream. Messages wait upstream."}
)

// Problems returns the problem of a downlink that is not online.
func (s Status) Problems() []health.Problem {
	if s.State == Online {
		return nil
	}
	p := downlinkBlocked.Problemf(s.Name, "downlink %s is %s%s", s.Name, s.State, health.Because(s.LastError))
	if s.State != Blocked {
		p.Kind, p.Failure, p.Reason = downlinkOffline, cmp.Or(s.LastError, string(s.State)), s.reason
	}
	if s.State != Blocked && s.Topics != nil {
		p.Fix += " A pattern needs a user that may list the cluster."
	}
	return health.List{p}
}
