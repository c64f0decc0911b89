package replica

// A State says what a replica is doing.
type State string

// The states of a master.
const (
	// Waiting means that the service has not started, because the in-sync set is incomplete.
	Waiting State = "waiting"
	// Serving means that messages are accepted.
	Serving State = "serving"
	// Suspended means that messages are rejected, because too few replicas are in sync.
	Suspended State = "suspended"
)

// The states of a slave.
const (
	// Searching means that the slave has no connection to a master.
	Searching State = "searching"
	// Seeding means that the slave is replacing its log by the master's.
	Seeding State = "seeding"
	// CatchingUp means that the slave lacks older records or the state files.
	CatchingUp State = "catching-up"
	// Following means that the slave receives changes as they happen.
	Following State = "following"
	// Stopped means that the slave cannot follow its master until an operator acts; see Status.Problem.
	Stopped State = "stopped"
)

// Status describes a replica. Problem and the peers' addresses may contain text from other hosts.
type Status struct {
	Group   string `json:"group"`
	ID      int64  `json:"id"`
	Address string `json:"address"`
	// Role is the role in force. It differs from Configured after a promotion or demotion, and with Auto.
	Role       Role  `json:"role"`
	Configured Role  `json:"configured_role"`
	State      State `json:"state"`
	Term       int64 `json:"term"`
	Epoch      int64 `json:"epoch"`

	// Start, End and Committed are log offsets.
	Start     int64 `json:"log_start"`
	End       int64 `json:"log_end"`
	Committed int64 `json:"committed"`

	Async     bool `json:"async"`
	MinInSync int  `json:"min_in_sync"`
	// InSyncReplicas is the size of a master's in-sync set, which includes the master.
	InSyncReplicas int `json:"in_sync_replicas"`
	// Slaves are the replicas that a master knows, sorted by id.
	Slaves []SlaveStatus `json:"slaves,omitempty"`

	// Master is the replication address of a slave's master while it is connected.
	Master string `json:"master,omitempty"`
	// InSync is true for a master, and for a slave while it is connected and in the in-sync set.
	InSync bool `json:"in_sync"`
	// LagBytes is how far a slave's log was behind its master's at their last contact. For a master it
	// is the largest lag of its slaves.
	LagBytes int64 `json:"lag_bytes"`
	// Promotable reports that a slave had everything committed at its last contact with the master.
	Promotable bool `json:"promotable"`

	// Controllers is set with the configured role Auto.
	Controllers *ControllerStatus `json:"controllers,omitempty"`

	// Differences lists the connected replicas whose settings or clock differ from this one's, sorted by id.
	Differences []Difference `json:"differences,omitempty"`

	// Problem says what keeps the replica from serving or following, and what to do about it.
	Problem string `json:"problem,omitempty"`
	// Warnings name risks that do not stop the replica.
	Warnings []string `json:"warnings,omitempty"`
}

// A Difference says how another replica differs from this one.
type Difference struct {
	ID      int64  `json:"id"`
	Address string `json:"address"`
	// Keys are the configuration keys with other values, sorted.
	Keys []string `json:"keys,omitempty"`
	// ClockAheadSeconds is how far its clock is ahead, or behind if negative. It is 0 below a minute.
	ClockAheadSeconds int64 `json:"clock_ahead_seconds,omitempty"`
}

// ControllerStatus is a replica's view of its controllers.
type ControllerStatus struct {
	Configured int `json:"configured"`
	Connected  int `json:"connected"`
	// Leader is the address of the Raft leader. While it is empty, there are no elections.
	Leader string `json:"leader,omitempty"`
}

// SlaveStatus is a master's view of one slave.
type SlaveStatus struct {
	// ID is -1 for an Apache slave, whose protocol has no ids.
	ID        int64  `json:"id"`
	Address   string `json:"address"`
	Apache    bool   `json:"apache,omitempty"`
	Connected bool   `json:"connected"`
	InSync    bool   `json:"in_sync"`
	// Acknowledged is the log offset that the slave has confirmed, and LagBytes its distance from the log's end.
	Acknowledged int64 `json:"acknowledged"`
	LagBytes     int64 `json:"lag_bytes"`
	// Problem says why the last connection ended.
	Problem string `json:"problem,omitempty"`
}

// Ready reports whether the replica accepts messages.
func (s *Status) Ready() bool { return s.State == Serving }

// The routes of the control API. Each responds with the Status.
const (
	StatusRoute  = "/v1/replica"         // GET
	PromoteRoute = "/v1/replica/promote" // POST; the query force=true skips the safety checks
	ResyncRoute  = "/v1/replica/resync"  // POST
)
