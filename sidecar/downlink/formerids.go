package downlink

import (
	"slices"
	"strings"

	"github.com/sluicemq/sluice/internal/fleet/identity"
	"github.com/sluicemq/sluice/upstream/fetch"
)

// underFormerIDs returns the link as it was under each earlier edge id, the latest first. Those links do not run.
func (l *link) underFormerIDs() (links []*link) {
	if l.o.Checkpoints == nil {
		return nil
	}
	for _, edge := range slices.Backward(l.o.Checkpoints.FormerEdges) {
		sub := l.Subscription
		sub.Group = strings.ReplaceAll(l.Group, l.o.Edge, edge)
		if l.Group == identity.DownlinkGroup(l.o.Edge, l.name) {
			sub.Group = identity.DownlinkGroup(edge, l.name)
		}
		links = append(links, newLink(l.name, sub, l.o, nil))
	}
	return links
}

// InheritedCheckpoint returns where a source was before the edge got another id, and with it another group. The store
// has the commands up to there, so they must not be fetched again.
func (l *link) InheritedCheckpoint(source string) (at fetch.Checkpoint, found bool) {
	for _, former := range l.underFormerIDs() {
		at, found = former.Checkpoint(source)
		if found {
			break
		}
	}
	return at, found
}
