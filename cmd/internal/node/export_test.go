package node

import (
	"time"

	"github.com/sluicemq/sluice/sockets"
	"github.com/sluicemq/sluice/spool"
)

// OpenWithSockets is Open for a node that has inherited sockets from systemd, and leaves their clients waiting
// for an election for at most grace.
func OpenWithSockets(o Options, inherited *sockets.Set, grace time.Duration) (*Node, error) {
	n, err := load(o)
	if err != nil {
		return nil, err
	}
	n.electionGrace = grace
	return n, n.open(inherited)
}

// Stores returns the unreplicated stores, by role.
func (n *Node) Stores() map[string]*spool.Spool { return n.stores }

// OpenWithGRPCFallback is Open for a service without a configuration file.
func OpenWithGRPCFallback(o Options, address string) (*Node, error) {
	n, err := load(o)
	if err != nil {
		return nil, err
	}
	n.grpcFallback = address
	return n, n.open(sockets.SetOn(o.Network))
}
