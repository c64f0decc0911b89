// Package source names the parts of a router that the console uses.
package source

import (
	"github.com/sluicemq/sluice/broker/query"
	"github.com/sluicemq/sluice/upstream/deadletters"
	"github.com/sluicemq/sluice/upstream/routestatus"
	"github.com/sluicemq/sluice/upstream/streams"
)

// Routes are the parts of the router of a serving sidecar or broker. They may be used while its spool is open.
type Routes struct {
	Store   *query.Store
	Letters *deadletters.Store
	Gaps    func() streams.Gaps
	// Lanes returns the forwarders of some topics, sorted by upstream.
	Lanes func(topics []string) []routestatus.Lane
	// OrderingKey returns the name of the property that has the ordering keys of a topic.
	OrderingKey func(topic string) string
}
