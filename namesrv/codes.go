package namesrv

import (
	"maps"
	"slices"

	"github.com/sluicemq/sluice/broker/access"
	"github.com/sluicemq/sluice/protocol"
)

// Codes lists the request codes that a name server answers.
func Codes() []protocol.RequestCode {
	table := new(handlers).table()
	maps.Copy(table, new(access.Control).Routes())
	return slices.Sorted(maps.Keys(table))
}
