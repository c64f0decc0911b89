package lanes

import (
	"time"

	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/upstream/forward"
)

// A State says in one word how forwarding goes. It follows acknowledgements, not
// connections.
type State string

// The states of lanes and upstreams.
const (
	Online     State = "online"     // the upstream has responded, and nothing waits or acknowledgements come
	Unverified State = "unverified" // the upstream has not responded yet, and nothing has failed
	Throttled  State = "throttled"  // held back by the rate, the daily budget, or at the upstream's wish
	Blocked    State = "blocked"    // messages wait behind one that was rejected permanently
	Offline    State = "offline"    // the upstream cannot be reached, or refuses for now
	Stalled    State = "stalled"    // there is a backlog, and neither acknowledgements nor refusals come
	DiskFull   State = "disk-full"  // the lane must store something to go on, and there is no room
)

// States lists all states, from the best to the worst.
func States() []State {
	return []State{Online, Unverified, Throttled, Blocked, Offline, Stalled, DiskFull}
}

// Halts reports whether a backlog does not move in this state. A blocked lane forwards its other keys.
func (s State) Halts() bool { return s == Offline || s == Stalled || s == DiskFull }

// Status is a snapshot of a Set. All lists are sorted by upstream, then topic.
type Status struct {
	Upstreams []UpstreamStatus `json:"upstreams"`
	Lanes     []LaneStatus     `json:"lanes"`
	Orphans   []Orphan         `json:"orphans,omitempty"`
}

// Counts are numbers of messages since the process started.
type Counts struct {
	Sent       int64 `json:"sent"`       // given to a sender, each attempt counted
	Forwarded  int64 `json:"forwarded"`  // acknowledged by the upstream
	Parked     int64 `json:"parked"`     // rejected permanently, now dead letters
	Held       int64 `json:"held"`       // put aside behind a blocked key
	Filtered   int64 `json:"filtered"`   // not wanted by the rule's filter
	Superseded int64 `json:"superseded"` // left out because a newer value goes in their place
	Failures   int64 `json:"failures"`   // attempts (not messages) that failed
	Expired    int64 `json:"expired"`    // left out because their MQTT Message Expiry Interval was over
}

// A LaneStatus describes the lanes of one topic's queues to one upstream.
type LaneStatus struct {
	Upstream     string        `json:"upstream"`
	Topic        string        `json:"topic"`
	Via          string        `json:"via,omitempty"` // the fail-over upstream in use
	State        State         `json:"state"`         // the worst of its queues
	Since        time.Time     `json:"since,omitzero"`
	LastError    string        `json:"last_error,omitempty"` // why it is not online
	Backlog      int64         `json:"backlog"`              // messages
	BacklogBytes int64         `json:"backlog_bytes"`
	OldestAge    time.Duration `json:"oldest_age_ns"`
	Linger       time.Duration `json:"linger_ns,omitempty"` // of its upstream
	Rate         float64       `json:"rate"`                // messages settled per second, lately
	Record       Record        `json:"-"`
	Counts

	reason protocol.Reason // of LastError
}

// An UpstreamStatus describes the link to one upstream.
type UpstreamStatus struct {
	Name         string           `json:"name"`
	State        State            `json:"state"`
	Since        time.Time        `json:"since,omitzero"`
	LastError    string           `json:"last_error,omitempty"`
	LastAccepted time.Time        `json:"last_accepted,omitzero"`
	Backlog      int64            `json:"backlog"` // messages, over the lanes that prefer it
	Profile      string           `json:"profile"`
	Profiles     []string         `json:"profiles"`
	RateLimit    int64            `json:"rate_limit"`             // bytes per second; 0: none
	DailyBudget  int64            `json:"daily_budget"`           // bytes; 0: none
	Linger       time.Duration    `json:"linger_ns,omitempty"`    // of the profile
	UsedToday    int64            `json:"used_today"`             // bytes of the budget
	LinkBytes    int64            `json:"link_bytes"`             // since the start, in both directions and with packet headers
	Healings     map[string]int64 `json:"healings"`               // by step: reconnect, failover, resolve, restart
	Sender       forward.Stats    `json:"sender"`                 // reset when the sender is replaced
	TransferTo   string           `json:"transfer_to,omitempty"`  // the upstream that takes over when this one's lanes go
	Unreplayable int64            `json:"unreplayable,omitempty"` // possibly lost messages that the spool no longer has
	Verifying    bool             `json:"verifying,omitempty"`    // the first attempt to reach it has not ended
	Waiting      Waiting          `json:"waiting,omitzero"`
	Counts

	reason protocol.Reason // of LastError
}

// An Orphan is a position that no rule uses any more. The spool keeps messages for it
// until a rule does again, or until Transfer or Discard.
type Orphan struct {
	Upstream string `json:"upstream"`
	Topic    string `json:"topic"`
	Backlog  int64  `json:"backlog"` // messages
}
