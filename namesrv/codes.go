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
	codes := make([]protocol.RequestCode, 0, len(table))
	for code := range table {
		codes = append(codes, code)
	}
	slices.Sort(codes)
	return codes
}
