package namesrv

import (
	"maps"
	"slices"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/protocol"
	"github.com/sluicemq/sluice/remoting"
)

// Codes lists the request codes that a name server answers.
func Codes() []protocol.RequestCode {
	table := new(handlers).table()
	maps.Copy(table, accessRoutes(new(access.Control)))
	return slices.Sorted(maps.Keys(table))
}

// accessRoutes includes the revocation of edges, so that it works while no master does.
func accessRoutes(c *access.Control) remoting.Table {
	table := c.Routes()
	table[protocol.RevokeEdge] = c.EnrollmentRoutes()[protocol.RevokeEdge]
	return table
}
