// Package source names the parts of a sidecar that the console uses, so that the sidecar need not export them.
package source

import (
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/sidecar/status"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Sidecar is the parts of a serving sidecar, or of a broker's routes. They may be used while its spool is open.
type Sidecar struct {
	Store   *query.Store
	Letters *deadletters.Store
	Gaps    func() streams.Gaps
	// Lanes returns the forwarders of some topics, sorted by upstream.
	Lanes func(topics []string) []status.Lane
}
