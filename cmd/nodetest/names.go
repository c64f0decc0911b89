package nodetest

import "github.com/sluicemq/sluice/cmd/internal/node"

// Types of the wiring, for tests outside cmd.
type (
	// Process is an opened node, which the caller runs.
	Process = node.Node
	// ProcessOptions configures Open and StartWith.
	ProcessOptions = node.Options
	// ListenerName selects a listener in Process.Addr.
	ListenerName = node.ListenerName
)

// The listeners that tests outside cmd connect to.
const (
	Admin           = node.Admin
	Broker          = node.Broker
	BrokerHTTP      = node.BrokerHTTP
	BrokerGRPC      = node.BrokerGRPC
	ControllerPeer  = node.ControllerPeer
	Gateway         = node.Gateway
	Namesrv         = node.Namesrv
	Replication     = node.Replication
	SidecarGRPC     = node.SidecarGRPC
	SidecarHTTP     = node.SidecarHTTP
	SidecarRocketMQ = node.SidecarRocketMQ
)

// Open opens a node without running it.
func Open(o ProcessOptions) (*Process, error) { return node.Open(o) }

// ControlSockets returns the possible control sockets of a data directory.
func ControlSockets(dataDir string) []string { return node.ControlSockets(dataDir) }
