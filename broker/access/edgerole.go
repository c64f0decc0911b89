package access

import (
	"github.com/sluicemq/sluice/internal/enroll"
	"github.com/sluicemq/sluice/protocol"
)

// admitEdge decides on a request of an enrolled edge.
func (g *guard) admitEdge(id *enroll.Identity, _ *protocol.Command) *protocol.Error {
	return protocol.Errorf(protocol.NoPermission, "edge %s may not send %s", id.Edge, g.code)
}
