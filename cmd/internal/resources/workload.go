// Package resources fits a process to the memory and the processors of its host. It reads the cgroup's limit, sizes the
// roles' memory budgets, tunes the Go runtime, and serves the runtime's profiles.
//
// BeginStart, LimitMemory, AdaptProcessors, CoalesceTimers and UnmapStartPages affect the whole process. Only a node
// that owns its process may call them.
package resources

// A Workload describes the roles of a process, as far as they decide its need for memory.
type Workload struct {
	// Name names the roles in errors, as in "broker with sidecar".
	Name string
	// The roles that the process runs.
	NameServer, Controller, Broker, Sidecar bool
	Gateway                                 bool // is set if the process accepts the tunnels of edges
	// The size limits of a message, in bytes.
	BrokerMaxMessage, SidecarMaxMessage int64
	// ManyDownlinkQueues is set if a downlink may read thousands of queues. With their goroutines, the garbage
	// collector would run continuously under a sidecar's usual limit.
	ManyDownlinkQueues bool
}

func (w Workload) onlyController() bool {
	return w.Controller && !w.NameServer && !w.Broker && !w.Sidecar
}

// maxMessage returns the largest message that any role accepts.
func (w Workload) maxMessage() int64 { return max(w.BrokerMaxMessage, w.SidecarMaxMessage) }
