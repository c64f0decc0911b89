package node

import "github.com/sluicemq/sluice/sockets"

// OpenWithSockets is Open for a node that has inherited sockets from systemd.
func OpenWithSockets(o Options, inherited *sockets.Set) (*Node, error) {
	n, err := load(o)
	if err != nil {
		return nil, err
	}
	return n, n.open(inherited)
}
